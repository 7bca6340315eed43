//! Names and texts inside SQL. They stay text, whatever their characters.

/// A quoted name. Control characters are escaped, so that the SQL can be read on a terminal.
pub(crate) fn identifier(name: &str) -> String {
    let quoted = name.replace('"', "\"\"");
    if !name.contains(char::is_control) {
        return format!("\"{quoted}\"");
    }
    format!("U&\"{}\"", without_controls(&quoted, "\\"))
}

/// A text. It means the same with and without `standard_conforming_strings`.
pub(crate) fn literal(text: &str) -> String {
    let quoted = text.replace('\'', "''");
    if !text.contains(|character: char| character == '\\' || character.is_control()) {
        return format!("'{quoted}'");
    }
    format!("E'{}'", without_controls(&quoted, "\\u"))
}

/// An array of texts.
pub(crate) fn texts<'a>(texts: impl IntoIterator<Item = &'a String>) -> String {
    let literals: Vec<String> = texts.into_iter().map(|text| literal(text)).collect();
    format!("ARRAY[{}]::text[]", literals.join(", "))
}

pub(crate) fn table(schema: &str, name: &str) -> String {
    format!("{}.{}", identifier(schema), identifier(name))
}

fn without_controls(text: &str, escape: &str) -> String {
    let spelled = |character: char| match character {
        '\\' => "\\\\".to_owned(),
        _ if character.is_control() => format!("{escape}{:04X}", u32::from(character)),
        _ => character.to_string(),
    };
    text.chars().map(spelled).collect()
}
