//! `ssl.principal.mapping.rules` (KIP-371): turns the subject of a client certificate into a user name.

use std::str::FromStr;

use regex::Regex;

/// A list of rules. The first rule that matches the whole subject applies.
#[derive(Debug, Clone)]
pub struct MappingRules(Vec<Rule>);

#[derive(Debug, Clone)]
enum Rule {
    /// The subject is the user name.
    Default,
    Replace {
        pattern: Regex,
        replacement: String,
        change_case: fn(&str) -> String,
    },
}

impl MappingRules {
    /// Returns the user name for a subject, or `None` if no rule matches.
    pub fn user_name(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(subject.to_owned()),
            Rule::Replace { pattern, replacement, change_case } => {
                let mut name = String::new();
                pattern.captures(subject)?.expand(replacement, &mut name);
                Some(change_case(&name))
            }
        })
    }
}

impl FromStr for MappingRules {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (mut rules, mut rest) = (Vec::new(), text.trim());
        while !rest.is_empty() {
            let (rule, after) = parse_rule(rest)?;
            rules.push(rule);
            rest = after.trim_start();
        }
        Ok(Self(rules))
    }
}

/// Parses the first rule and returns it with the text after its comma.
fn parse_rule(text: &str) -> Result<(Rule, &str), String> {
    let malformed = || format!("`{text}` is neither DEFAULT nor RULE:pattern/replacement/ with an optional L or U");
    let Some(rule) = text.strip_prefix("RULE:") else {
        let (word, rest) = text.split_once(',').unwrap_or((text, ""));
        return if word.trim() == "DEFAULT" { Ok((Rule::Default, rest)) } else { Err(malformed()) };
    };
    let (pattern, rest) = split_at_slash(rule).ok_or_else(malformed)?;
    let (replacement, rest) = split_at_slash(rest).ok_or_else(malformed)?;
    let (flag, rest) = rest.split_once(',').unwrap_or((rest, ""));
    let change_case: fn(&str) -> String = match flag.trim() {
        "" => str::to_owned,
        "L" => str::to_lowercase,
        "U" => str::to_uppercase,
        _ => return Err(malformed()),
    };
    // The pattern is compiled alone first, because an unbalanced one could escape from the anchors.
    let pattern = Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$"))).map_err(|error| {
        format!("the pattern `{pattern}` is invalid ({})", error.to_string().lines().last().unwrap_or_default())
    })?;
    let replacement = convert_replacement(replacement, &pattern)?;
    Ok((Rule::Replace { pattern, replacement, change_case }, rest))
}

/// Splits at the first slash that no backslash escapes.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut characters = text.char_indices();
    loop {
        match characters.next()? {
            (_, '\\') => _ = characters.next(),
            (index, '/') => return Some((&text[..index], &text[index + 1..])),
            _ => {}
        }
    }
}

/// Converts a replacement from Java's syntax, where `$1_a` is group 1 followed by `_a`, to that of the regex crate.
fn convert_replacement(java: &str, pattern: &Regex) -> Result<String, String> {
    let (mut converted, mut characters) = (String::new(), java.chars().peekable());
    let exists = |group: &str| match group.parse::<usize>() {
        Ok(index) => index < pattern.captures_len(),
        Err(_) => pattern.capture_names().any(|name| name == Some(group)),
    };
    while let Some(character) = characters.next() {
        match character {
            '\\' if characters.next_if_eq(&'$').is_some() => converted.push_str("$$"),
            '\\' => converted.extend(characters.next()),
            '$' => {
                let mut group = String::new();
                if characters.next_if_eq(&'{').is_some() {
                    group.extend(characters.by_ref().take_while(|next| *next != '}'));
                } else {
                    while let Some(digit) =
                        characters.next_if(|next| next.is_ascii_digit() && exists(&format!("{group}{next}")))
                    {
                        group.push(digit);
                    }
                }
                if !exists(&group) {
                    return Err(format!("the replacement `{java}` refers to a group that the pattern does not have"));
                }
                converted.push_str(&format!("${{{group}}}"));
            }
            _ => converted.push(character),
        }
    }
    Ok(converted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_applies() {
        for (rules, subject, expected) in [
            ("DEFAULT", "CN=Ann,O=x", Some("CN=Ann,O=x")),
            ("RULE:^CN=(.*?),O=(.*)$/$1_$2/L, DEFAULT", "CN=Ann,O=X", Some("ann_x")),
            ("RULE:CN=(a)/$1/ , RULE:CN=(?<all>.*)/${all}/U", "CN=ab", Some("AB")),
            (r"RULE:CN=(.*)\/(.*)/$2\/\$$10/", "CN=a/b", Some("b/$a0")),
            ("RULE:CN=admin|CN=root/admin/", "CN=admin,O=other", None),
        ] {
            assert_eq!(rules.parse::<MappingRules>().unwrap().user_name(subject).as_deref(), expected, "{rules}");
        }
    }

    #[test]
    fn malformed_rules_are_rejected() {
        for rules in ["default", "RULE:a/b", "RULE:a/b/X", "RULE:(?=a)/b/", "RULE:(a)/$2/", "RULE:a)|(b/c/"] {
            assert!(rules.parse::<MappingRules>().is_err(), "{rules}");
        }
    }
}
