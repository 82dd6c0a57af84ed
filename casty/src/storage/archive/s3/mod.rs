//! An archive in S3, or in a store with the same protocol.

mod environment;
mod http;
mod proxy;

use std::error::Error;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt, TryStreamExt};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::client::HttpError;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, ObjectStoreExt, RetryConfig, RetryError};

use self::http::{Http, S3_TROUBLE_MAX};
use super::ArchiveError;
use super::objects::{Call, OnRetry, Store};

pub(super) struct Bucket {
    name: String,
    /// It sends a checksum with each upload, which a bucket with Object Lock requires.
    store: PrefixStore<AmazonS3>,
    /// Some compatible stores refuse that. This is `None` if the user has asked for a checksum.
    without_checksum: Option<PrefixStore<AmazonS3>>,
    refuses_checksums: AtomicBool,
}

impl Bucket {
    /// Prepares the requests to `BUCKET/FOLDER`, with the settings in the [environment]. It sends none.
    pub(super) fn new(
        address: &str,
        may_ask_for_keys: bool,
        patience: Duration,
        on_retry: OnRetry,
    ) -> Result<Self, ArchiveError> {
        let (name, folder) = address.split_once('/').unwrap_or((address, ""));
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "-._".contains(it);
        let folder = match Path::parse(folder) {
            Ok(path) if !name.is_empty() && name.chars().all(is_plain) && !folder.contains('?') => path,
            _ => return Err(ArchiveError::invalid("expected `s3://BUCKET/FOLDER`, without keys or a query")),
        };

        let builder = environment::settings(may_ask_for_keys)?
            .with_bucket_name(name)
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .with_disable_bulk_delete(true)
            .with_http_connector(Http::new(patience, on_retry)?);
        let build = |builder: AmazonS3Builder| {
            builder.build().map(|store| PrefixStore::new(store, folder.clone())).map_err(ArchiveError::invalid)
        };
        let (store, without_checksum) = match builder.get_config_value(&AmazonS3ConfigKey::Checksum) {
            Some(_) => (build(builder)?, None),
            None => (build(builder.clone().with_checksum_algorithm(Checksum::SHA256))?, Some(build(builder)?)),
        };
        Ok(Self { name: name.to_owned(), store, without_checksum, refuses_checksums: AtomicBool::new(false) })
    }

    /// Uploads in the way that has last worked, and after a refusal in the other one.
    async fn upload(&self, path: &Path, object: Bytes) -> object_store::Result<()> {
        let Some(plain) = &self.without_checksum else { return self.store.put(path, object.into()).await.map(drop) };
        let refuses_checksums = self.refuses_checksums.load(Ordering::Relaxed);
        let (first, second) = if refuses_checksums { (plain, &self.store) } else { (&self.store, plain) };
        match first.put(path, object.clone().into()).await {
            Err(error) if may_concern_checksum(&error) => {
                second.put(path, object.into()).await?;
                self.refuses_checksums.store(!refuses_checksums, Ordering::Relaxed);
                Ok(())
            }
            result => result.map(drop),
        }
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

/// Returns whether an upload may have been refused for having a checksum, or for lacking one. Stores have many codes for that.
fn may_concern_checksum(error: &object_store::Error) -> bool {
    let status = cause::<RetryError>(error).and_then(RetryError::status);
    let is_damaged = code_of(error).is_some_and(|code| code == "BadDigest" || code.ends_with("Mismatch"));
    status.is_some_and(|status| matches!(status.as_u16(), 400 | 403 | 501)) && !is_damaged
}

impl Store for Bucket {
    fn put(&self, path: String, object: Bytes) -> Call<'_, ()> {
        async move { self.upload(&path.into(), object).await.map_err(|error| self.explain(&error)) }.boxed()
    }

    fn get(&self, path: String) -> Call<'_, Option<Bytes>> {
        async move { self.store.get(&path.into()).await?.bytes().await }.map(|result| self.if_found(result)).boxed()
    }

    fn list(&self, folder: String, after: Option<String>) -> Call<'_, Vec<String>> {
        let objects = match after {
            Some(after) => self.store.list_with_offset(Some(&folder.into()), &after.into()),
            None => self.store.list(Some(&folder.into())),
        };
        let paths = objects.map_ok(|object| String::from(object.location));
        paths.map_err(|error| self.explain(&error)).try_collect().boxed()
    }

    fn delete(&self, path: String) -> Call<'_, ()> {
        async move { self.if_found(self.store.delete(&path.into()).await).map(drop) }.boxed()
    }

    fn keeps_versions(&self, path: String) -> Call<'_, bool> {
        let head = async move { self.store.head(&path.into()).await };
        head.map(|found| Ok(found.map_err(|error| self.explain(&error))?.version.is_some())).boxed()
    }

    fn trouble_max(&self) -> Duration {
        S3_TROUBLE_MAX
    }
}
