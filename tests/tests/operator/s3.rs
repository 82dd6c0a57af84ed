//! The errors of S3 that the server in `.ci/s3` does not give.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::thread;

use super::Folder;
use super::mock::{Ran, TOKEN, response};

/// Runs `casty archive COMMAND` against a server that chooses its response by the head of each request.
fn run(command: &str, variables: &[(&str, &str)], respond: impl Fn(&str) -> String + Send + 'static) -> Ran {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = BufReader::new(stream.unwrap());
            let mut head = String::new();
            while stream.read_line(&mut head).unwrap() > 2 {}
            stream.get_mut().write_all(respond(&head).as_bytes()).unwrap();
        }
    });
    let folder = Folder::new();
    let mut casty = folder.casty();
    casty.args(["archive", command, "s3://backups"]);
    // Even a request for keys would reach only this server.
    casty.envs([("AWS_ENDPOINT_URL", &url), ("AWS_METADATA_ENDPOINT", &url)]);
    casty.envs([("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "secret"), ("AWS_SESSION_TOKEN", TOKEN)]);
    casty.envs(variables.iter().copied()).output().unwrap().into()
}

#[test]
fn an_error_has_its_remedy_and_never_repeats_the_request() {
    for (status, code, remedy) in [
        (301, "<Code>PermanentRedirect</Code>", "`AWS_REGION`"),
        (400, "<Code>AuthorizationHeaderMalformed</Code>", "`AWS_REGION`"),
        (400, "<Code>ExpiredToken</Code>", "`AWS_SESSION_TOKEN`"),
        (403, "<Code>RequestTimeTooSkewed</Code>", "clocks"),
        (403, "", "`403 Forbidden`"),
    ] {
        let ran = run("list", &[], move |_| response(status, format!("<Error>{code}{TOKEN}</Error>")));
        assert!(ran.code != 0 && ran.err.contains(remedy), "{code}: {ran:?}");
    }
}

#[test]
fn the_status_404_of_a_proxy_is_no_missing_object() {
    let entry = |name| {
        let key = format!("<Key>shop/00000000000000aa/{name}</Key>");
        format!("<Contents>{key}<Size>1</Size><LastModified>2020-01-01T00:00:00Z</LastModified></Contents>")
    };
    let names = [
        "points/000000000001-0000000000000001-1577836800000-0-gap-0000000000000000-10000",
        "points/000000000002-0000000000000002-1577836801000-0-after-0000000000000001-10000",
        "bases/000000000002-0000000000000003-1577836801000-0-of-0000000000000002-10000",
    ];
    for (body, code, cause) in [("<Code>NoSuchKey</Code>", 1, "cannot find shop/"), ("no route", 3, "`404 Not Found`")]
    {
        let listing = format!("<ListBucketResult>{}</ListBucketResult>", names.map(entry).concat());
        let ran =
            run(
                "verify",
                &[],
                move |head| {
                    if head.contains("list-type") { response(200, &listing) } else { response(404, body) }
                },
            );
        assert!(ran.code == code && ran.err.contains(cause), "{ran:?}");
    }
}

#[test]
fn an_empty_variable_counts_as_missing() {
    let respond = |head: &str| {
        let is_right = head.contains("/us-east-1/") && !head.contains("x-amz-security-token");
        response(if is_right { 200 } else { 400 }, "<ListBucketResult/>")
    };
    let ran = run("list", &[("AWS_SESSION_TOKEN", ""), ("AWS_REGION", ""), ("AWS_CA_BUNDLE", "")], respond);
    assert!(ran.err.contains("cannot find a timeline"), "{ran:?}");
    let ran = run("list", &[("AWS_ACCESS_KEY_ID", ""), ("AWS_SECRET_ACCESS_KEY", "")], respond);
    assert!(ran.code == 2 && ran.err.contains("S3 needs keys"), "{ran:?}");
}
