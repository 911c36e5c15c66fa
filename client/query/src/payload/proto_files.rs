//! Parses `.proto` files. A query carries a file and its imports as one text, in which a form feed and a line with its
//! name precede each import.

use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::STANDARD};
use prost::Message;
use prost_reflect::{
    DescriptorPool, FileDescriptor, MessageDescriptor,
    prost_types::{DescriptorProto, EnumDescriptorProto, EnumOptions, FileDescriptorProto},
};

const SEPARATOR: char = '\u{c}';
const FILES_MAX: usize = 100;
const FILE_BYTES_MAX: usize = 1 << 20;
/// The name of the first file in messages.
const ROOT: &str = "schema";

/// Joins a `.proto` file with all that it imports, as the clause `proto` takes it. `read` returns an import if it finds it.
///
/// # Errors
/// A file is invalid.
pub fn bundle_proto(text: &str, mut read: impl FnMut(&str) -> Option<String>) -> Result<String, String> {
    let mut bundle = text.replace(SEPARATOR, " ");
    compile(text, &mut |name| {
        let text = read(name)?.replace(SEPARATOR, " ");
        bundle += &format!("{SEPARATOR}{name}\n{text}");
        Some(text)
    })?;
    Ok(bundle)
}

pub(super) fn compile_bundle(bundle: &str) -> Result<FileDescriptor, String> {
    let mut files = bundle.split(SEPARATOR);
    let (text, imports): (_, BTreeMap<_, _>) =
        (files.next().unwrap_or_default(), files.filter_map(|file| file.split_once('\n')).collect());
    compile(text, &mut |name| imports.get(name).map(|text| (*text).to_owned()))
}

/// A missing import is an error only if a type from it is used. Many, such as `nanopb.proto`, only define options.
pub(crate) fn compile(text: &str, read: &mut dyn FnMut(&str) -> Option<String>) -> Result<FileDescriptor, String> {
    let mut compiler = Compiler { pool: DescriptorPool::global(), read, files: 0, missing: None };
    compiler.add(ROOT, text)?;
    compiler.pool.get_file_by_name(ROOT).ok_or_else(|| "the file is empty".to_owned())
}

struct Compiler<'a> {
    pool: DescriptorPool,
    read: &'a mut dyn FnMut(&str) -> Option<String>,
    files: usize,
    missing: Option<String>,
}

impl Compiler<'_> {
    fn add(&mut self, name: &str, text: &str) -> Result<(), String> {
        self.files += 1;
        if self.files > FILES_MAX || text.len() > FILE_BYTES_MAX {
            return Err(format!(
                "the imports form a cycle, there are over {FILES_MAX} of them, or a file has over 1 MiB"
            ));
        }
        // Some clients register a schema in its binary form.
        let binary = STANDARD.decode(text).ok().and_then(|bytes| FileDescriptorProto::decode(&*bytes).ok());
        let parsed = binary.map_or_else(|| protox_parse::parse(name, text.trim_start_matches('\u{feff}')), Ok);
        let mut file = parsed.map_err(|cause| format!("{:.300}", format!("{cause:?}")))?;
        (file.name, file.options, file.service, file.extension) = (Some(name.to_owned()), None, Vec::new(), Vec::new());
        remove_options(&mut file.message_type, &mut file.enum_type);
        for import in &file.dependency {
            if self.pool.get_file_by_name(import).is_none() {
                let text = (self.read)(import);
                self.missing = self.missing.take().or_else(|| text.is_none().then(|| import.clone()));
                self.add(import, &text.unwrap_or_default())?;
            }
        }
        let missing =
            self.missing.as_ref().map(|name| format!("; the import {name:.200} was not found")).unwrap_or_default();
        self.pool.add_file_descriptor_proto(file).map_err(|cause| format!("{:.300}{missing}", format!("{cause:?}")))
    }
}

/// Options do not change how data is read.
fn remove_options(messages: &mut [DescriptorProto], enums: &mut [EnumDescriptorProto]) {
    for one in enums {
        one.options = Some(EnumOptions { allow_alias: Some(true), ..EnumOptions::default() });
        one.value.iter_mut().for_each(|value| value.options = None);
    }
    for message in messages {
        message.options.iter_mut().for_each(|options| options.uninterpreted_option.clear());
        message.field.iter_mut().for_each(|field| field.options = None);
        message.oneof_decl.iter_mut().for_each(|oneof| oneof.options = None);
        (message.extension, message.extension_range) = Default::default();
        remove_options(&mut message.nested_type, &mut message.enum_type);
    }
}

/// Without a name, it takes the only message of the file that no other one contains.
pub(super) fn find_message(file: &FileDescriptor, name: Option<&str>) -> Result<MessageDescriptor, String> {
    let pool = file.parent_pool();
    let found = match name.map(str::trim) {
        Some(name) => pool
            .get_message_by_name(&format!("{}.{name}", file.package_name()))
            .or_else(|| pool.get_message_by_name(name)),
        None => {
            let mut outermost: BTreeMap<_, _> = file.messages().map(|one| (one.full_name().to_owned(), one)).collect();
            for message in pool.all_messages() {
                let inner = message.fields().filter_map(|field| field.kind().as_message().cloned());
                inner.filter(|inner| *inner != message).for_each(|inner| drop(outermost.remove(inner.full_name())));
            }
            outermost.pop_first().filter(|_| outermost.is_empty()).map(|(_, only)| only)
        }
    };
    found.ok_or_else(|| {
        let names: Vec<_> = file.messages().take(20).map(|message| message.name().to_owned()).collect();
        if names.is_empty() {
            "the file defines no message".to_owned()
        } else {
            format!("name one of the file's messages: {}", names.join(", "))
        }
    })
}
