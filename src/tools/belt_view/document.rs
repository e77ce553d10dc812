//! Assembles the pages of `belt-view` and `netsim play`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::HeaderValue;
use sha2::{Digest, Sha256};

const SHARED: [(&str, &str); 2] =
    [("shared.css", include_str!("shared.css")), ("shared.js", include_str!("shared.js"))];

/// Replaces each comment `/* NAME */` by the file of that name. `scripts/play.sh` does the same.
pub(crate) fn assemble(page: &str, files: &[(&str, &str)]) -> String {
    SHARED.iter().chain(files).fold(page.to_owned(), |page, (name, text)| page.replace(&format!("/* {name} */"), text))
}

/// Allows only the page's own script and style, and requests to its own server. `more_scripts` is appended to `script-src`.
pub(crate) fn content_security_policy(page: &str, more_scripts: &str) -> HeaderValue {
    let hash = |element: &str| {
        let (_, rest) = page.split_once(&format!("<{element}>")).unwrap_or_default();
        let (content, _) = rest.split_once(&format!("</{element}>")).unwrap_or_default();
        STANDARD.encode(Sha256::digest(content))
    };
    let policy = format!(
        "default-src 'none'; script-src 'sha256-{}'{more_scripts}; style-src 'sha256-{}'; connect-src 'self'; img-src data:; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
        hash("script"),
        hash("style")
    );
    HeaderValue::try_from(policy).expect("the policy is ASCII")
}
