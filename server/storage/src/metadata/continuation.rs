//! The stored form of a copy's breaks and offset maps. `controller::continuation` decides about them.

use tidemark_wire::continuation::{Break, OffsetMap, Span};

use super::{FieldReader, FieldWriter};

pub(super) fn write_breaks(out: &mut FieldWriter, breaks: &[Break]) {
    out.list(breaks, |out, Break { at_ms, cause }| {
        out.long(*at_ms);
        out.text(cause);
    });
}

pub(super) fn read_breaks(body: &mut FieldReader<'_>) -> Option<Vec<Break>> {
    body.list(9, |body| Some(Break { at_ms: body.long()?, cause: body.text()? }))
}

pub(super) fn write_map(out: &mut FieldWriter, map: &OffsetMap) {
    out.int(map.partition);
    out.int(map.version);
    out.byte(map.stage as u8);
    out.uuid(&map.source_topic_id);
    for number in [map.source_offset, map.copy_offset, map.announced_end, map.uncertain_len, map.newest_ms] {
        out.long(number);
    }
    out.list(&map.spans, |out, span| {
        out.uuid(&span.source_topic_id);
        [span.source_offset, span.copy_offset, span.len].into_iter().for_each(|number| out.long(number));
        out.flag(span.is_current);
    });
}

pub(super) fn read_map(body: &mut FieldReader<'_>) -> Option<OffsetMap> {
    Some(OffsetMap {
        partition: body.int()?,
        version: body.int()?,
        stage: body.byte()? as i8,
        source_topic_id: body.uuid()?,
        source_offset: body.long()?,
        copy_offset: body.long()?,
        announced_end: body.long()?,
        uncertain_len: body.long()?,
        newest_ms: body.long()?,
        spans: body.list(41, |body| {
            Some(Span {
                source_topic_id: body.uuid()?,
                source_offset: body.long()?,
                copy_offset: body.long()?,
                len: body.long()?,
                is_current: body.flag()?,
            })
        })?,
    })
}
