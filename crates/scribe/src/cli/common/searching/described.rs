//! What the commands share for described queries: the filter of `--who`, and the descriptions of a prefix.

use scribe_client::{Client, ErrorCode, QueryRequest};
use scribe_proof::description::Descriptions;
use scribe_proof::filter::{Field, Filter, quoted};
use scribe_proof::readable::line;

use super::filter::{parse_filter, parse_filter_with};
use crate::cli::output::Failure;

/// For clap: a name of `--who`. An empty one usually comes from an unset variable.
pub(crate) fn parse_name(name: &str) -> Result<String, &'static str> {
    if name.is_empty() {
        Err("the name is empty; is a shell variable unset?")
    } else {
        Ok(name.to_owned())
    }
}

/// A name as the value of a term with `:`. A quoted star is literal anyway, but the escape keeps the filter from being doubtful.
pub(crate) fn literal(name: &str) -> String {
    quoted(name).replace('*', "\\u002a")
}

/// The filter of a FILTER argument together with `--who` and `--described`. `query` and `verify` must build the same text.
pub(crate) fn filter_of(text: &str, who: &[String], is_described: bool) -> Result<Filter, Failure> {
    if who.is_empty() && !is_described {
        return parse_filter(text);
    }
    // The filter is checked alone first, so that it cannot close the parenthesis around it.
    let filter = parse_filter_with(text, Filter::parse_described)?;
    let names = Vec::from_iter(who.iter().map(|name| literal(name)));
    let term = match &names[..] {
        [] => return Ok(filter),
        [name] => format!("@who:{name}"),
        _ => format!("@who:({})", names.join(" OR ")),
    };
    // The shell splits an unquoted name at its space, and the second half would become a word that few events have.
    if filter.has_words()
        && filter.fields().is_empty()
        && !filter.as_str().starts_with(['"', '-', '('])
    {
        let word = line(filter.as_str());
        return Err(Failure::user(format!("“{word}” would be searched for in all fields, and is not a name of --who")).hint(
            "quote a name with a space, as in --who 'Ann Lee', and repeat --who for each further name; to search for a word, put it in double quotes, as in '\"word\"'",
        ));
    }
    let text = if filter.is_empty() { term } else { format!("{term} ({filter})") };
    parse_filter_with(&text, Filter::parse_described)
}

/// Clap reads a field before it is known whether the query is described. In a plain one, `@who` is a JSON field.
pub(crate) fn field_for(field: &Field, is_described: bool) -> Field {
    match field {
        Field::Role(_) | Field::Time if !is_described => Field::Path(field.to_string()),
        _ => field.clone(),
    }
}

/// The descriptions that a query of this prefix uses. It needs only the permission to read the prefix.
pub(crate) async fn descriptions_for(
    client: &Client,
    prefix: &str,
) -> Result<Descriptions, Failure> {
    let mut pages = client.query(&QueryRequest::described(prefix, "")?.from_index(u64::MAX));
    match pages.next(0).await {
        Err(error) if error.code() == Some(ErrorCode::NotFound) => Ok(Descriptions::default()),
        Err(error) => Err(error.into()),
        Ok(_) => Ok(pages.report().query.streams.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_literal_and_the_filter_cannot_widen_them() {
        let names = ["CORP\\tom", "Ann \"A\" Lee", "svc-*", "null", "a\nb", "-x", "192.0.2.0/24"]
            .map(String::from);
        let filter = filter_of("a:1 OR b:2", &names, false).unwrap();
        assert!(filter.literals(&Field::parse_described("@who").unwrap()).eq(&names));
        assert!(!filter.may_mean_more() && filter.as_str().ends_with(") (a:1 OR b:2)"));
        assert!(filter_of("a:1) OR (b:2", &names, false).is_err());
    }
}
