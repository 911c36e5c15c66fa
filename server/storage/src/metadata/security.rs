//! The part of the metadata that controls access: ACLs, SCRAM credentials and the login secret, with their records.

use std::{collections::BTreeMap, sync::Arc};

use tidemark_wire::{
    Secret,
    scram::{Credential, Mechanism},
};

use super::{
    FieldReader, FieldWriter,
    acl::{Acl, Operation, PatternType, Permission, ResourceType},
    acl_index::AclIndex,
    shared_map::ListedMap,
};

pub(super) const ACL: u8 = 20;
const CREDENTIAL: u8 = 21;
pub(super) const LOGIN_SECRET: u8 = 22;

/// SCRAM credentials by user name and mechanism.
pub type Users = BTreeMap<String, BTreeMap<Mechanism, Credential>>;

/// A change of ACLs or credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SecurityRecord {
    /// Adds an ACL.
    CreateAcl(Acl),
    /// Removes an ACL.
    DeleteAcl(Acl),
    /// Sets or removes a user's credential for one mechanism.
    Credential {
        /// The user's name.
        user: String,
        /// The mechanism.
        mechanism: Mechanism,
        /// The new credential, or `None` to remove it.
        credential: Option<Credential>,
    },
    /// Sets the key from which all brokers derive the same fake salt for an unknown user.
    LoginSecret(Secret),
}

/// The result of all security records. Images share each part until it changes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Security {
    pub(super) acls: Arc<AclIndex>,
    pub(super) users: ListedMap<String, BTreeMap<Mechanism, Credential>>,
    pub(super) login_secret: Option<Secret>,
}

impl Security {
    pub(super) fn apply(&mut self, record: &SecurityRecord) {
        match record {
            SecurityRecord::CreateAcl(acl) => Arc::make_mut(&mut self.acls).insert(acl),
            SecurityRecord::DeleteAcl(acl) => Arc::make_mut(&mut self.acls).remove(acl),
            SecurityRecord::LoginSecret(secret) => self.login_secret = Some(secret.clone()),
            SecurityRecord::Credential { user, mechanism, credential } => {
                self.users.update(user.clone(), |credentials| match credential {
                    Some(credential) => _ = credentials.insert(*mechanism, credential.clone()),
                    None => _ = credentials.remove(mechanism),
                });
            }
        }
    }

    /// The records that rebuild this state in a snapshot.
    pub(super) fn to_records(&self) -> impl Iterator<Item = SecurityRecord> {
        let credentials = self.users.entries().iter().flat_map(|(user, credentials)| {
            credentials.iter().map(|(mechanism, credential)| SecurityRecord::Credential {
                user: user.clone(),
                mechanism: *mechanism,
                credential: Some(credential.clone()),
            })
        });
        let secret = self.login_secret.iter().cloned().map(SecurityRecord::LoginSecret);
        secret.chain(self.acls.iter().cloned().map(SecurityRecord::CreateAcl)).chain(credentials)
    }
}

impl SecurityRecord {
    pub(super) fn kind(&self) -> u8 {
        match self {
            Self::CreateAcl(_) | Self::DeleteAcl(_) => ACL,
            Self::Credential { .. } => CREDENTIAL,
            Self::LoginSecret(_) => LOGIN_SECRET,
        }
    }

    pub(super) fn write(&self, out: &mut FieldWriter) {
        match self {
            Self::CreateAcl(acl) | Self::DeleteAcl(acl) => {
                out.byte(acl.resource_type as u8);
                out.byte(acl.pattern_type as u8);
                out.text(&acl.name);
                out.text(&acl.principal);
                out.text(&acl.host);
                out.byte(acl.operation as u8);
                out.byte(acl.permission as u8);
                out.flag(matches!(self, Self::CreateAcl(_)));
            }
            Self::Credential { user, mechanism, credential } => {
                out.text(user);
                out.byte(mechanism.code().cast_unsigned());
                out.flag(credential.is_some());
                if let Some(Credential { salt, iterations, stored_key, server_key }) = credential {
                    out.uint(*iterations);
                    for bytes in [salt, stored_key, server_key] {
                        out.list(bytes, |out, byte| out.byte(*byte));
                    }
                }
            }
            Self::LoginSecret(secret) => out.text(secret.expose()),
        }
    }

    pub(super) fn read(body: &mut FieldReader, kind: u8) -> Option<Self> {
        Some(match kind {
            ACL => {
                let acl = read_acl(body)?;
                if body.flag()? { Self::CreateAcl(acl) } else { Self::DeleteAcl(acl) }
            }
            CREDENTIAL => Self::Credential {
                user: body.text()?,
                mechanism: Mechanism::from_code(body.byte()?.cast_signed())?,
                credential: if body.flag()? { Some(read_credential(body)?) } else { None },
            },
            _ => Self::LoginSecret(body.text()?.into()),
        })
    }
}

fn read_acl(body: &mut FieldReader) -> Option<Acl> {
    Some(Acl {
        resource_type: ResourceType::from_code(body.byte()?.cast_signed())?,
        pattern_type: PatternType::from_code(body.byte()?.cast_signed())?,
        name: body.text()?,
        principal: body.text()?,
        host: body.text()?,
        operation: Operation::from_code(body.byte()?.cast_signed())?,
        permission: Permission::from_code(body.byte()?.cast_signed())?,
    })
}

fn read_credential(body: &mut FieldReader) -> Option<Credential> {
    let iterations = body.uint()?;
    let mut bytes = || body.list(1, FieldReader::byte);
    Some(Credential { iterations, salt: bytes()?, stored_key: bytes()?, server_key: bytes()? })
}
