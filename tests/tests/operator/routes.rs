//! Runs the commands in `routes.txt` against unedited fixtures.
//!
//! The command tolerates missing fields, because it reads other releases. Only its output shows that it has found them.

use serde_json::Value;

use super::fixtures::Fixture;
use super::mock::{Mock, recorded};

#[test]
fn commands_send_the_recorded_requests_and_show_the_recorded_answers() {
    let lines = Fixture::read("import").request_body;
    for case in include_str!("routes.txt").split("\n$ casty ").skip(1) {
        let (head, expected) = case.split_once('\n').unwrap();
        let [command, fixtures, exit] = head.split(" | ").collect::<Vec<_>>()[..] else { panic!("{head}") };
        let mock = Mock::new(fixtures.split(' ').map(recorded));
        mock.folder.write("lines", lines.as_str().unwrap());

        let ran = mock.command(&command.split(' ').collect::<Vec<_>>()).output().unwrap();
        let output = String::from_utf8([ran.stdout, ran.stderr].concat()).unwrap();
        assert_eq!(format!("exit {}", ran.status.code().unwrap()), exit, "casty {command}:\n{output}");
        assert_eq!(mock.requests(), fixtures.split(' ').map(request).collect::<Vec<_>>(), "casty {command}");
        for text in expected.lines() {
            assert!(output.contains(text), "casty {command} does not print `{text}`:\n{output}");
        }
    }
}

/// Returns the request of a fixture in the form of [`Mock::requests`].
fn request(name: &str) -> String {
    let Fixture { request, request_body, .. } = Fixture::read(name);
    match request_body {
        Value::Null => request,
        Value::String(lines) => format!("{request} {lines}").trim_end().to_owned(),
        json => format!("{request} {json}"),
    }
}
