//! Checks that a response with a success status has the XML document that its request must return.
//!
//! S3 sends status 200 before a copy or a listing is finished, and reports a later failure in the body. Proxies send their own
//! pages with that status. `object_store` 0.13 takes both for a finished copy, or for the last page of a listing.

use std::fmt;

use http::Method;
use object_store::client::HttpRequest;
use quick_xml::Reader;
use quick_xml::events::Event;

use crate::service::ServiceError;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Document {
    Listing,
    Copy,
    /// The start or the completion of a multipart upload, or the list of unfinished ones.
    Upload,
}

impl Document {
    /// `None` if the status and the headers are the whole result, or the body is a file.
    pub(crate) fn expected_by(request: &HttpRequest) -> Option<Self> {
        let query = request.uri().query().unwrap_or_default();
        let has_option = |option: &str| query.split('&').any(|part| part == option);
        let has_key = |key: &str| query.split('&').any(|part| part.split('=').next() == Some(key));
        let has_header = |name: &str| request.headers().contains_key(name);
        match *request.method() {
            Method::GET if has_option("list-type=2") || has_option("comp=list") => Some(Self::Listing),
            Method::PUT if has_header("x-amz-copy-source") || has_header("x-goog-copy-source") => {
                Some(Self::Copy)
            }
            Method::GET | Method::POST if has_key("uploads") || has_key("uploadId") => Some(Self::Upload),
            _ => None,
        }
    }

    /// Whether `body` is such a document, and is complete.
    pub(crate) fn matches(self, body: &[u8]) -> bool {
        let mut reader = Reader::from_reader(body);
        loop {
            match reader.read_event() {
                Ok(Event::Start(root)) => {
                    let end_tag = [b"</", root.name().into_inner().as_bytes()].concat();
                    let is_complete = body.windows(end_tag.len()).rev().any(|bytes| bytes == end_tag);
                    return self.has_root(root.local_name().into_inner()) && is_complete;
                }
                Ok(Event::Empty(root)) => return self.has_root(root.local_name().into_inner()),
                Ok(Event::Eof) | Err(_) => return false,
                Ok(_) => {}
            }
        }
    }

    /// Compatible stores vary the ends of the names, as in `CopyObjectResponse`.
    fn has_root(self, root: &str) -> bool {
        let starts: &[&str] = match self {
            Self::Listing => &["ListBucket", "ListObjects", "EnumerationResults"],
            Self::Copy => &["Copy"],
            // The readers of these documents require their fields.
            Self::Upload => return root != "Error" && !root.eq_ignore_ascii_case("html"),
        };
        starts.iter().any(|start| root.starts_with(start))
    }
}

/// Every attempt returned a success status without the document.
#[derive(Debug)]
pub(crate) struct MissingDocument {
    pub(crate) expected: Document,
    pub(crate) last: ServiceError,
}

impl fmt::Display for MissingDocument {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operation = match self.expected {
            Document::Listing => "a listing",
            Document::Copy => "a copy",
            Document::Upload => "a multipart upload",
        };
        let Self { last, .. } = self;
        write!(f, "returned status {} without the result of {operation}{}", last.status, last.after(": "))
    }
}

impl std::error::Error for MissingDocument {}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use object_store::client::HttpRequestBody;

    use super::Document::{Copy, Listing, Upload};
    use super::*;

    #[test]
    fn requests_expect_their_documents() {
        for (method, target, header, expected) in [
            ("GET", "/b?list-type=2&prefix=a", "accept", Some(Listing)),
            ("GET", "/b?restype=container&comp=list", "accept", Some(Listing)),
            ("PUT", "/b/a", "x-amz-copy-source", Some(Copy)),
            ("PUT", "/b/a", "x-goog-copy-source", Some(Copy)),
            ("POST", "/b/a?uploads=", "accept", Some(Upload)),
            ("POST", "/b/a?uploadId=1", "accept", Some(Upload)),
            ("PUT", "/b/a?partNumber=1&uploadId=1", "accept", None),
            ("PUT", "/b/a", "x-ms-copy-source", None),
            ("GET", "/b/uploads?versionId=uploads", "accept", None),
        ] {
            let request = http::Request::builder().method(method).uri(target).header(header, "a");
            let request = request.body(HttpRequestBody::empty()).unwrap();
            assert_eq!(Document::expected_by(&request), expected, "{method} {target}");
        }
    }

    #[test]
    fn only_a_complete_document_of_the_right_kind_matches() {
        for (document, body) in [
            (Listing, "<ListBucketResult xmlns='n'><Contents><Key>Error</Key></Contents></ListBucketResult>"),
            (Listing, "<s3:ListBucketResult/>"),
            (Listing, "\u{feff}<?xml version='1.0'?><EnumerationResults><Blobs/></EnumerationResults>"),
            (Copy, "<?xml version='1.0'?>\n   \n<CopyObjectResult><ETag>1</ETag></CopyObjectResult>\n"),
            (Upload, "<CompleteMultipartUploadResult><ETag>1</ETag></CompleteMultipartUploadResult>"),
        ] {
            assert!(document.matches(body.as_bytes()), "{body}");
            assert!(!document.matches(&body.as_bytes()[..body.len() - 10]), "the start of {body}");
            for other in ["", " \n", "OK", "<Error><Code>A</Code></Error>", "<!DOCTYPE html><HTML>a</HTML>"] {
                assert!(!document.matches(other.as_bytes()), "{document:?}: {other}");
            }
        }
        assert!(!Listing.matches(b"<ListAllMyBucketsResult></ListAllMyBucketsResult>"));
    }
}
