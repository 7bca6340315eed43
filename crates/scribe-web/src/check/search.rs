//! Reads the text of the search box.

const QUOTES: [char; 3] = ['"', '“', '”'];

/// Phrases in lower case, each as its words. A row must have all of them.
#[derive(Debug)]
pub(super) struct Phrases(Vec<Vec<String>>);

/// Whether a word has this form, in which `0` stands for any digit, at its start.
fn begins_as(word: &str, form: &str) -> bool {
    let fits =
        |(found, wanted): (u8, u8)| found == wanted || wanted == b'0' && found.is_ascii_digit();
    word.len() >= form.len() && word.bytes().zip(form.bytes()).all(fits)
}

impl Phrases {
    /// A phrase is one word, the words between quotes, or a date with its time.
    pub(super) fn parse(text: &str) -> Phrases {
        let (mut phrases, mut is_quoted, mut is_after_date) =
            (Vec::<Vec<String>>::new(), false, false);
        for written in text.to_lowercase().split_whitespace() {
            let continues = is_quoted || is_after_date && begins_as(written, "00:");
            let inner = if is_quoted { None } else { written.strip_prefix(QUOTES) };
            let word = inner.unwrap_or(written);
            let last = word.strip_suffix(QUOTES);
            is_quoted = (is_quoted || inner.is_some()) && last.is_none();
            is_after_date = word.len() == 10 && begins_as(word, "0000-00-00");
            if !continues {
                phrases.push(Vec::new());
            }
            let word = Some(last.unwrap_or(word)).filter(|word| !word.is_empty());
            phrases.last_mut().into_iter().for_each(|words| words.extend(word.map(String::from)));
        }
        phrases.retain(|words| !words.is_empty());
        Phrases(phrases)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// `text` is in lower case.
    pub(super) fn are_in(&self, text: &str) -> bool {
        self.0.iter().all(|words| {
            text.contains(&words[0])
                && text.match_indices(&words[0]).any(|(at, _)| begins_with(&text[at..], words))
        })
    }
}

/// Any white space separates words. It is optional after a colon, because an opened row adds a space there.
fn begins_with(mut text: &str, words: &[String]) -> bool {
    let mut needs_space = false;
    words.iter().all(|word| {
        let is_separated = !needs_space || text.starts_with(char::is_whitespace);
        needs_space = !word.ends_with(':');
        is_separated && text.trim_start().strip_prefix(word).map(|rest| text = rest).is_some()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phrases_keep_their_words_together() {
        let text = "2026-03-05 14:00:00.000 {\"by\":\"ann lee\",\"sum\":\"1\u{202f}000 €\",\"end\":\"15:00\"}";
        for (search, is_found) in [
            ("lee ANN", true),
            ("\"Ann Lee\" sum", true),
            ("“lee ann”", false),
            ("\"an n\"", false),
            ("\"ann le", true),
            ("\"1 000 €\"", true),
            ("\"by\": \"ann", true),
            ("2026-03-05 14:00:00.000", true),
            ("2026-03-05 15:00", false),
            ("\" \"", true),
        ] {
            assert_eq!(Phrases::parse(search).are_in(text), is_found, "{search}");
        }
    }
}
