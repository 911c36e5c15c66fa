//! Reads what a receiver asks for in its attach.

use tidemark_query::position::Position;

use crate::{
    fault::{INVALID, Result, UNSUPPORTED},
    links::{SubscriptionName, Wish},
    value::{Items, Value, code},
};

/// JMS names the links of a shared subscription `NAME|2`, `NAME|global` or `NAME|volatile1`.
pub(super) fn subscription_of(link: &str, is_durable: bool, is_shared: bool, is_global: bool) -> SubscriptionName {
    let (name, rest) = link.split_once('|').unwrap_or((link, ""));
    let is_marked = is_shared || matches!(rest.trim_end_matches(|c: char| c.is_ascii_digit()), "" | "global");
    SubscriptionName { name: if is_marked { name } else { link }.to_owned(), is_durable, is_shared, is_global }
}

/// Returns whether the capabilities of a source or a target name a topic or a queue.
pub(super) fn is_topic(capabilities: Value<'_>) -> Option<bool> {
    let is_topic = capabilities.has("topic") || capabilities.has("temporary-topic");
    (is_topic || capabilities.has("queue")).then_some(is_topic)
}

/// Takes the fields of an attach.
pub(crate) fn wish_of(attach: Items<'_>) -> Result<Wish> {
    let [name, _, _, _, _, source, _, _, _, _, _, _, _, properties] = attach.fields();
    let [address, durable, expiry, _, _, _, mode, filters, _, _, capabilities] = source.items().fields();
    let (is_durable, is_shared) =
        (durable.number::<u32>() > Some(0) || expiry.text() == Some("never"), capabilities.has("shared"));
    let mut wish = Wish {
        address: address.text().unwrap_or_default().to_owned(),
        is_topic: is_topic(capabilities).or(is_shared.then_some(true)),
        browses: mode.text() == Some("copy"),
        subscription: (is_durable || is_shared).then(|| {
            subscription_of(name.text().unwrap_or_default(), is_durable, is_shared, capabilities.has("global"))
        }),
        hono_name: properties.items().get("subscription-name").text().map(str::to_owned),
        ..Wish::default()
    };
    for (key, filter) in filters.items().pairs() {
        match (filter, filter.inner()) {
            (Value::Null, _) => {}
            (Value::Described(code::SELECTOR, _), Value::String(text) | Value::Symbol(text))
                if wish.selector.is_empty() =>
            {
                wish.selector = text.to_owned()
            }
            (Value::Described(code::NO_LOCAL, _), _) => wish.no_local = true,
            (Value::Described(code::STREAM_OFFSET, _), start) => wish.from = Some(position_of(start)?),
            _ => {
                return Err(UNSUPPORTED.because(format!(
                    "the broker cannot apply the filter {:.100}; a link can have one JMS selector, no-local and rabbitmq:stream-offset-spec",
                    key.text().unwrap_or_default()
                )));
            }
        }
    }
    Ok(wish)
}

fn position_of(start: Value<'_>) -> Result<Position> {
    match (start, start.text()) {
        (_, Some("first")) => Ok(Position::Earliest),
        (_, Some("next")) => Ok(Position::Latest),
        (Value::Timestamp(ms), _) => format!("@{ms}").parse(),
        _ => String::from_utf8_lossy(&start.readable()).parse(),
    }
    .map_err(|cause| INVALID.because(cause))
}
