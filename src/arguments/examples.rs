//! Lays out the examples of a help text, so that they fit a terminal and can be pasted into a shell.
//!
//! An example is an indented line with a command or with JSON. Two blanks separate a command from its comment.

pub(super) const COLUMNS: usize = 80;

pub(super) fn lay_out(text: &str) -> String {
    text.split("\n\n").map(paragraph).collect::<Vec<_>>().join("\n\n")
}

/// Returns the command and the comment of an example.
pub(super) fn split(line: &str) -> Option<(&str, &str)> {
    let line = line.strip_prefix("  ").filter(|line| line.contains("tidemark ") && !is_json(line))?;
    Some(line.split_once("  ").map_or((line, ""), |(command, comment)| (command, comment.trim())))
}

fn is_json(line: &str) -> bool {
    line.trim_start().starts_with(['{', '"'])
}

/// The comments stand in a column if all of them fit there, and otherwise above their commands.
fn paragraph(text: &str) -> String {
    let commented = text.lines().filter_map(split).filter(|(_, comment)| !comment.is_empty());
    let width = commented.clone().map(|(command, _)| command.len()).max().unwrap_or(0);
    let beside = |(command, comment): (&str, &str)| format!("  {command:width$}  # {comment}");
    let fit_beside = commented.map(beside).all(|line| line.len() <= COLUMNS);
    let lines = text.lines().map(|line| match split(line) {
        None if line.starts_with(' ') && is_json(line) => {
            fill(&pieces(line.trim(), |before, _| before.ends_with(',')), "", "   ")
        }
        None => line.to_owned(),
        Some((command, "")) => shell(command),
        Some(example) if fit_beside => beside(example),
        Some((command, comment)) => {
            let words: Vec<_> = ["# "].into_iter().chain(comment.split_inclusive(' ')).collect();
            format!("\n{}\n{}\n", fill(&words, "", "  # "), shell(command))
        }
    });
    lines.collect::<Vec<_>>().join("\n").replace("\n\n\n", "\n\n").replace(":\n\n", ":\n").trim_matches('\n').to_owned()
}

/// Continues a long command on the next line, before an option or a pipe.
fn shell(command: &str) -> String {
    let parts = pieces(command, |before, after| {
        before.ends_with(' ') && (after.starts_with("--") || after.starts_with(['|', '<']))
    });
    fill(&parts, " \\", "      ")
}

/// Cuts a text outside quotes, wherever `may_cut` accepts the text before and after.
fn pieces(text: &str, may_cut: fn(&str, &str) -> bool) -> Vec<&str> {
    let (mut all, mut start, mut quote) = (Vec::new(), 0, None);
    for (at, next) in text.char_indices() {
        if quote.is_none() && may_cut(&text[..at], &text[at..]) {
            all.push(&text[std::mem::replace(&mut start, at)..at]);
        }
        if matches!(next, '"' | '\'') && !text[..at].ends_with('\\') && quote.is_none_or(|open| open == next) {
            quote = quote.xor(Some(next));
        }
    }
    all.push(&text[start..]);
    all
}

/// Joins pieces into indented lines. All but the last line have `end`, and all but the first have `indent`.
fn fill(pieces: &[&str], end: &str, indent: &str) -> String {
    let (mut done, mut line) = (String::new(), "  ".to_owned());
    for piece in pieces {
        if line.len() + piece.trim_end().len() + end.len() > COLUMNS && !line.trim().is_empty() {
            done += &format!("{}{end}\n", line.trim_end());
            indent.clone_into(&mut line);
        }
        line += piece;
    }
    done + &line
}
