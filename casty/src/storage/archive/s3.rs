//! An archive in S3, or in a store with the same protocol.

use std::error::Error;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt, TryStreamExt};
use http_body_util::BodyExt;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ClientOptions, ObjectStore, ObjectStoreExt, RetryConfig, RetryError};
use rustls::crypto::{CryptoProvider, ring};
use ureq::Agent;
use ureq::http::{Request, Response, Uri};
use ureq::tls::{PemItem, RootCerts, TlsConfig, parse_pem};

use super::ArchiveError;
use super::objects::{Call, Store};
use super::seal::OBJECT_BYTES_MAX;
use super::threads::Threads;

pub(super) struct Bucket {
    name: String,
    store: PrefixStore<AmazonS3>,
}

impl Bucket {
    /// Prepares the requests to `BUCKET/FOLDER`, with the settings in the variables that begin with `AWS_`. It sends none.
    pub(super) fn new(address: &str, may_ask_for_keys: bool, patience: Duration) -> Result<Self, ArchiveError> {
        let (name, folder) = address.split_once('/').unwrap_or((address, ""));
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "-._".contains(it);
        let folder = Path::parse(folder)
            .ok()
            .filter(|_| !name.is_empty() && name.chars().all(is_plain) && !folder.contains('?'));
        let folder =
            folder.ok_or_else(|| ArchiveError::invalid("expected `s3://BUCKET/FOLDER`, without keys or a query"))?;
        let builder = builder_from_environment().with_bucket_name(name);
        check(&builder, may_ask_for_keys)?;
        let retry = RetryConfig { max_retries: 3, retry_timeout: patience / 2, ..RetryConfig::default() };
        let builder =
            builder.with_retry(retry).with_disable_bulk_delete(true).with_http_connector(Http::new(patience)?);
        Ok(Self {
            name: name.to_owned(),
            store: PrefixStore::new(builder.build().map_err(ArchiveError::invalid)?, folder),
        })
    }

    fn explain(&self, error: &object_store::Error) -> ArchiveError {
        let Some(request) = cause::<RetryError>(error) else { return ArchiveError::unavailable(error) };
        let wrong_region =
            || ArchiveError::invalid("the store expects another region; set `AWS_REGION` to that of the bucket");
        let Some(status) = request.status() else {
            // The library has neither a status nor a cause for a redirect.
            return cause::<HttpError>(error).map_or_else(wrong_region, unanswered);
        };
        // The rest of an answer can repeat the request with its token, so errors show only the code.
        match code_of(error) {
            Some("NoSuchBucket") => ArchiveError::NoBucket { bucket: self.name.clone() },
            Some(code @ ("AccessDenied" | "InvalidAccessKeyId" | "SignatureDoesNotMatch")) => {
                ArchiveError::Denied { code: code.to_owned() }
            }
            Some("ExpiredToken" | "InvalidToken") => ArchiveError::invalid(
                "the store refuses `AWS_SESSION_TOKEN`; renew it, and give nodes keys that do not expire",
            ),
            Some("AuthorizationHeaderMalformed" | "IllegalLocationConstraintException") => wrong_region(),
            Some("RequestTimeTooSkewed") => {
                ArchiveError::invalid("the clocks of this machine and of the store differ too much; correct them")
            }
            Some(code) => ArchiveError::unavailable(format_args!("the store answers `{code}`")),
            None => {
                ArchiveError::unavailable(format_args!("the server answers `{status}`, without an error code of S3"))
            }
        }
    }

    /// Returns `None` if only the object is missing. The status 404 can also come from a missing bucket, or from a proxy.
    fn if_found<T>(&self, result: object_store::Result<T>) -> Result<Option<T>, ArchiveError> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(error) if code_of(&error) == Some("NoSuchKey") => Ok(None),
            Err(error) => Err(self.explain(&error)),
        }
    }
}

/// Returns the first error of this type in a chain of causes.
fn cause<'a, T: Error + 'static>(error: &'a (dyn Error + 'static)) -> Option<&'a T> {
    error.downcast_ref().or_else(|| cause(error.source()?))
}

/// Returns the error code in the answer of the store.
fn code_of(error: &object_store::Error) -> Option<&str> {
    let (_, rest) = cause::<RetryError>(error)?.body()?.split_once("<Code>")?;
    Some(rest.split_once("</Code>")?.0)
}

/// Explains a request without an answer. The text of the library is so long that a line would end before the cause.
fn unanswered(error: &HttpError) -> ArchiveError {
    let tls = cause::<io::Error>(error).and_then(|error| error.get_ref()?.downcast_ref::<rustls::Error>());
    match tls {
        Some(rustls::Error::InvalidCertificate(rustls::CertificateError::UnknownIssuer)) => ArchiveError::invalid(
            "the certificate of the store has an unknown CA; name its PEM file in `AWS_CA_BUNDLE`",
        ),
        Some(rustls::Error::InvalidMessage(_)) => ArchiveError::invalid(
            "the store does not answer with TLS; check the scheme and the port in `AWS_ENDPOINT_URL`",
        ),
        _ => ArchiveError::unavailable(error.source().unwrap_or(error)),
    }
}

/// Reads the variables that begin with `AWS_`. Templates of deployments leave unused ones empty, so these count as missing.
fn builder_from_environment() -> AmazonS3Builder {
    let mut builder = AmazonS3Builder::new();
    for (name, value) in std::env::vars_os() {
        if let (Some(name), Some(value)) = (name.to_str(), value.to_str())
            && name.starts_with("AWS_")
            && let Ok(key) = name.to_ascii_lowercase().parse::<AmazonS3ConfigKey>()
        {
            // An empty endpoint stays an error, because the objects would otherwise go to Amazon.
            if !value.is_empty() || matches!(key, AmazonS3ConfigKey::Endpoint | AmazonS3ConfigKey::S3Endpoint) {
                builder = builder.with_config(key, value);
            }
        }
    }
    builder
}

fn check(builder: &AmazonS3Builder, may_ask_for_keys: bool) -> Result<(), ArchiveError> {
    use AmazonS3ConfigKey::{AccessKeyId, Endpoint, Region, S3Endpoint, SecretAccessKey, Token};

    let value = |key| builder.get_config_value(&key);
    if !may_ask_for_keys && (value(AccessKeyId).is_none() || value(SecretAccessKey).is_none()) {
        return Err(ArchiveError::invalid(
            "S3 needs keys; set `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, or `CASTY_ARCHIVE_MACHINE_ROLE=true` to ask the \
             metadata service of this machine for them",
        ));
    }
    // These values become parts of headers.
    if [AccessKeyId, SecretAccessKey, Token, Region]
        .into_iter()
        .filter_map(value)
        .any(|it| !it.chars().all(|it| it.is_ascii_graphic()))
    {
        return Err(ArchiveError::invalid(
            "a key or the region in the variables `AWS_*` has a space or a line break; remove that",
        ));
    }
    let is_url = |text: String| {
        text.parse().is_ok_and(|uri: Uri| matches!(uri.scheme_str(), Some("http" | "https")))
            && !text.contains(['@', '?', '#'])
    };
    if ![Endpoint, S3Endpoint].into_iter().filter_map(value).all(is_url) {
        return Err(ArchiveError::invalid("expected `https://HOST` or `http://HOST:PORT` in `AWS_ENDPOINT_URL`"));
    }
    Ok(())
}

impl Store for Bucket {
    fn put(&self, path: String, object: Bytes) -> Call<'_, ()> {
        async move { self.store.put(&path.into(), object.into()).await.map(drop).map_err(|error| self.explain(&error)) }
            .boxed()
    }

    fn get(&self, path: String) -> Call<'_, Option<Bytes>> {
        async move { self.store.get(&path.into()).await?.bytes().await }.map(|result| self.if_found(result)).boxed()
    }

    fn list(&self, folder: String) -> Call<'_, Vec<String>> {
        let paths = self.store.list(Some(&folder.into())).map_ok(|object| String::from(object.location));
        paths.map_err(|error| self.explain(&error)).try_collect().boxed()
    }

    fn delete(&self, path: String) -> Call<'_, ()> {
        async move { self.if_found(self.store.delete(&path.into()).await).map(drop) }.boxed()
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{server} does not answer: {source}")]
struct NoAnswer {
    server: String,
    source: io::Error,
}

/// Sends the requests of the library. Its own client would need a global provider of cryptography.
#[derive(Clone, Debug)]
struct Http {
    agent: Agent,
    threads: Threads,
}

impl Http {
    fn new(patience: Duration) -> Result<Self, ArchiveError> {
        // A program that has installed a provider may be required to use it.
        #[allow(deprecated, reason = "rustls deprecates ring, which casty uses for all TLS")]
        let provider = CryptoProvider::get_default().cloned().unwrap_or_else(|| ring::default_provider().into());
        let tls = TlsConfig::builder().unversioned_rustls_crypto_provider(provider).root_certs(authorities()?).build();
        let config =
            Agent::config_builder().max_redirects(0).http_status_as_error(false).max_idle_connections_per_host(8);
        let config = config.tls_config(tls).timeout_connect(Some(patience / 6)).timeout_global(Some(patience));
        Ok(Self { agent: config.build().new_agent(), threads: Threads::new() })
    }
}

/// Returns the CAs in the file that `AWS_CA_BUNDLE` names, or else the public ones.
fn authorities() -> Result<RootCerts, ArchiveError> {
    let Some(file) = std::env::var_os("AWS_CA_BUNDLE").filter(|file| !file.is_empty()) else {
        return Ok(RootCerts::WebPki);
    };
    let pem = std::fs::read(file)
        .map_err(|error| ArchiveError::invalid(format_args!("cannot read `AWS_CA_BUNDLE`: {error}")))?;
    let certificate = |item| if let Ok(PemItem::Certificate(certificate)) = item { Some(certificate) } else { None };
    let certificates: Vec<_> = parse_pem(&pem).take_while(Result::is_ok).filter_map(certificate).collect();
    if certificates.is_empty() {
        return Err(ArchiveError::invalid("`AWS_CA_BUNDLE` has no certificate; name a PEM file"));
    }
    Ok(certificates.into())
}

impl HttpConnector for Http {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Http {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let agent = self.agent.clone();
        let server = head.uri.authority().map(ToString::to_string).unwrap_or_default();
        let send = move || {
            let response = match head.method.as_str() {
                "PUT" | "POST" => agent.run(Request::from_parts(head, &body[..]))?,
                _ => agent.run(Request::from_parts(head, ()))?,
            };
            let (head, body) = response.into_parts();
            let body = body.into_with_config().limit(OBJECT_BYTES_MAX as u64).read_to_vec()?;
            Ok::<_, ureq::Error>(Response::from_parts(head, body.into()))
        };
        // The library repeats errors of this kind, and each request of an archive may be repeated.
        let failed = |source| HttpError::new(HttpErrorKind::Request, NoAnswer { server: server.clone(), source });
        self.threads.run(send).await.map_err(failed)?.map_err(|error| failed(error.into_io()))
    }
}
