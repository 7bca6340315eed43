//! Indents JSON without parsing it into values, which would round numbers and drop repeated names.

use scribe_proof::query::each_token;

/// Deeper levels are not indented further, so that the text stays proportional to the value.
const DEPTH_MAX: usize = 32;

/// Each token stays as it is written. `None` if the text is not JSON.
pub(super) fn indented(json: &str) -> Option<String> {
    if !each_token(json.as_bytes(), &mut |_, _| {}) {
        return None;
    }
    let new_line = |out: &mut String, depth: usize| {
        out.push('\n');
        out.extend(std::iter::repeat_n("  ", depth.min(DEPTH_MAX)));
    };
    let (mut out, mut depth) = (String::with_capacity(2 * json.len()), 0);
    let (mut is_in_string, mut is_escaped, mut has_just_opened) = (false, false, false);
    for character in json.chars() {
        if is_in_string {
            out.push(character);
            is_in_string = is_escaped || character != '"';
            is_escaped = !is_escaped && character == '\\';
            continue;
        }
        if character.is_ascii_whitespace() {
            continue;
        }
        let closes = matches!(character, '}' | ']');
        depth -= usize::from(closes);
        // An empty container stays on one line.
        if closes != has_just_opened {
            new_line(&mut out, depth);
        }
        out.push(character);
        (is_in_string, has_just_opened) = (character == '"', matches!(character, '{' | '['));
        depth += usize::from(has_just_opened);
        match character {
            ',' => new_line(&mut out, depth),
            ':' => out.push(' '),
            _ => {}
        }
    }
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_stay_as_they_are_written() {
        let json = r#" {"n":12345678901234567890.10,"n" : [ ],"s":["a\\",{"\"{":"b, c: d"}]}"#;
        let wanted = r#"{
  "n": 12345678901234567890.10,
  "n": [],
  "s": [
    "a\\",
    {
      "\"{": "b, c: d"
    }
  ]
}"#;
        assert_eq!(indented(json).unwrap(), wanted);
        assert_eq!([indented("]"), indented("{\"a\":"), indented("")], [None, None, None]);
    }
}
