//! Splits the text of a clause into tokens.

use std::ops::Range;

use super::error::{Mistake, mistake};

/// Longer symbols come first.
const SYMBOLS: [&str; 19] =
    ["<=", ">=", "<>", "!=", "==", "=", "<", ">", "+", "-", "*", "/", "%", "(", ")", "[", "]", ",", "."];

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Token<'a> {
    /// A keyword or a name.
    Word(&'a str),
    /// A name in double quotes or backticks.
    Name(String),
    /// Text in single quotes.
    Text(String),
    Number(&'a str),
    Symbol(&'static str),
    End,
}

/// Returns the tokens with their bytes. The last is [`Token::End`].
pub(super) fn tokens(text: &str, is_selector: bool) -> Result<Vec<(Token<'_>, Range<usize>)>, Mistake> {
    let (mut tokens, mut end) = (Vec::new(), 0);
    let is_in_word = |c| is_in_word(c) || (is_selector && c == '$');
    loop {
        let rest = text[end..].trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        let start = text.len() - rest.len();
        let Some(first) = rest.chars().next() else {
            tokens.push((Token::End, end..end));
            return Ok(tokens);
        };
        let follows_dot = matches!(tokens.last(), Some((Token::Symbol("."), _)));
        let follows_name = start == end && matches!(tokens.last(), Some((Token::Word(_) | Token::Name(_), _)));
        let is_number =
            rest.strip_prefix('.').filter(|_| !follows_name).unwrap_or(rest).starts_with(|c: char| c.is_ascii_digit());
        let here = start..start + first.len_utf8();
        let (token, len) = match first {
            '\'' | '"' | '`' => match quoted(rest, first) {
                Some((content, len)) => (if first == '\'' { Token::Text(content) } else { Token::Name(content) }, len),
                None => {
                    return mistake(
                        &here,
                        format!("this quote is never closed; within quotes, write it as {first}{first}"),
                    );
                }
            },
            _ if is_number && !follows_dot => (Token::Number(&rest[..number_len(rest)]), number_len(rest)),
            _ if is_in_word(first) => {
                let len = rest.find(|c| !is_in_word(c)).unwrap_or(rest.len());
                (Token::Word(&rest[..len]), len)
            }
            _ if rest.starts_with("--") => return mistake(&(start..start + 2), "the language has no comments"),
            _ => match SYMBOLS.into_iter().find(|symbol| rest.starts_with(symbol)) {
                Some(symbol) => (Token::Symbol(symbol), symbol.len()),
                None => return mistake(&here, unknown(first)),
            },
        };
        end = start + len;
        tokens.push((token, start..end));
    }
}

fn is_in_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Returns the content of a quotation, and its length with the quotes.
fn quoted(text: &str, quote: char) -> Option<(String, usize)> {
    let (mut content, mut rest) = (String::new(), &text[1..]);
    loop {
        let (part, after) = rest.split_once(quote)?;
        content.push_str(part);
        let Some(after) = after.strip_prefix(quote) else { return Some((content, text.len() - after.len())) };
        content.push(quote);
        rest = after;
    }
}

/// Letters count too, so that `1h` is one wrong number.
fn number_len(text: &str) -> usize {
    let is_sign = |index: usize, c| matches!(c, '+' | '-') && text[..index].ends_with(['e', 'E']);
    let end = text.char_indices().find(|(index, c)| !is_in_word(*c) && *c != '.' && !is_sign(*index, *c));
    end.map_or(text.len(), |(index, _)| index)
}

fn unknown(c: char) -> String {
    let advice = match c {
        '&' => "write AND",
        '|' => "write OR",
        '!' => "write NOT",
        '‘' | '’' | '“' | '”' | '„' => "write text in straight single quotes",
        _ => "text belongs in single quotes, and an unusual name in double quotes",
    };
    format!("the language has no `{}`; {advice}", c.escape_debug())
}
