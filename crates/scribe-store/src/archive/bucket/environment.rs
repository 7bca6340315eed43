//! The variables of the providers' tools. The library puts their values into addresses and headers, and panics if one does not fit.

use std::str::FromStr;

use super::BucketError;

/// The library's settings among the variables that begin with `prefix`. A secret from a file often ends with a line end,
/// so white space around a value is dropped.
pub(super) fn settings<K: FromStr>(
    prefix: &str,
    variables: impl Iterator<Item = (String, String)>,
) -> Result<Vec<(K, String)>, BucketError> {
    let mut settings = Vec::new();
    for (name, value) in variables.filter(|(name, _)| name.starts_with(prefix)) {
        let (Ok(key), value) = (name.to_ascii_lowercase().parse(), value.trim()) else { continue };
        let is_word =
            ["REGION", "ACCOUNT_NAME", "ACCESS_KEY_ID"].iter().any(|end| name.ends_with(end));
        // Google's key is a JSON document.
        let is_wrong = |letter: char| match is_word {
            true => !letter.is_ascii_graphic(),
            false => letter.is_control() && !value.starts_with('{'),
        };
        if let Some(letter) = value.chars().find(|letter| is_wrong(*letter)) {
            return Err(BucketError::new(format!(
                "{name} must be one value, found the character {letter:?} inside it"
            ))
            .with_hint("look at the file or the secret that sets this variable"));
        }
        settings.push((key, value.to_owned()));
    }
    Ok(settings)
}

pub(super) fn variables() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
}

pub(super) fn expect_url(endpoint: &str) -> Result<(), BucketError> {
    match endpoint.parse::<http::Uri>().as_ref().map(http::Uri::scheme_str) {
        Ok(Some("http" | "https")) if endpoint.parse::<reqwest::Url>().is_ok() => Ok(()),
        _ => Err(BucketError::new(format!(
            "the archive's endpoint must be a URL with http:// or https://, found `{endpoint}`"
        ))
        .with_hint("set archive_endpoint to a URL such as https://s3.example.com")),
    }
}

#[cfg(test)]
mod tests {
    use object_store::aws::AmazonS3ConfigKey;

    use super::*;

    fn of(name: &str, value: &str) -> Result<Vec<(AmazonS3ConfigKey, String)>, BucketError> {
        settings("AWS_", [(name.to_owned(), value.to_owned())].into_iter())
    }

    #[test]
    fn line_end_after_a_value_is_dropped_and_one_inside_it_is_refused() {
        assert_eq!(of("AWS_ACCESS_KEY_ID", "id\r\n").unwrap()[0].1, "id");
        assert_eq!(of("AWS_OF_ANOTHER_TOOL", "a\nb").unwrap(), []);
        for (name, value) in [("AWS_SESSION_TOKEN", "secret\nmore"), ("AWS_REGION", "secret west")]
        {
            let message = of(name, value).unwrap_err().message;
            assert!(message.contains(name) && !message.contains("secret"), "{message}");
        }
    }

    #[test]
    fn endpoint_needs_its_scheme() {
        expect_url("http://127.0.0.1:9000/").unwrap();
        for endpoint in
            ["127.0.0.1:9000", "s3.example.com", "https://a b", "ftp://host", "http://a:99999"]
        {
            expect_url(endpoint).unwrap_err();
        }
    }
}
