//! Decides whether a change of encryption keys is safe for all members, and applies a change to one keyring.
//!
//! The decision is based on each member's inventory. This module does no IO.

use gossip_core::keyring::KEYS_MAX;
use gossip_core::{Key, Keyring};

use super::messages::{KeyInventory, KeyringEdit};
use super::secret::{derived_id, fingerprint};

const NOT_INSTALLED: &str = "the key is not in its keyring: install it first";
const IS_PRIMARY: &str = "this is its primary key: use another one first";

/// What an operator wants to do with a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyAction {
    Install,
    /// Makes the key the primary one, which encrypts.
    Use,
    Remove,
}

/// Returns the edit to send to all members. If some members prevent the change, returns their indices in `members`
/// instead, each with its reason.
pub(super) fn plan(
    action: KeyAction,
    key: &Key,
    members: &[KeyInventory],
) -> Result<KeyringEdit, Vec<(usize, &'static str)>> {
    let key = Key::new(choose_id(key, members), *key.secret());
    let objections = members
        .iter()
        .enumerate()
        .filter_map(|(index, member)| Some((index, objection(action, &key, member)?)));
    let objections: Vec<_> = objections.collect();

    match action {
        _ if !objections.is_empty() => Err(objections),
        KeyAction::Install => Ok(KeyringEdit::Install(key)),
        KeyAction::Use => Ok(KeyringEdit::Use(fingerprint(&key))),
        KeyAction::Remove => Ok(KeyringEdit::Remove(fingerprint(&key))),
    }
}

/// Chooses the id for a key. The first choice is the id under which some member already holds the key. The next is the
/// id derived from the secret, or the first one after it that no key file has taken.
fn choose_id(key: &Key, members: &[KeyInventory]) -> u8 {
    let derived = derived_id(key);
    let mut candidates = (0..=u8::MAX).map(|step| derived.wrapping_add(step));
    let free = candidates.find(|&id| !members.iter().any(|member| member.has_taken(id)));
    members
        .iter()
        .find_map(|member| member.id_of(key))
        .or(free)
        .unwrap_or(derived)
}

/// Returns the reason why a member cannot carry out an action, or `None` if it can.
fn objection(action: KeyAction, key: &Key, member: &KeyInventory) -> Option<&'static str> {
    match (action, member.id_of(key)) {
        (KeyAction::Remove, _) => (member.keys.first()?.1 == fingerprint(key)).then_some(IS_PRIMARY),
        (_, Some(id)) => (id != key.id()).then_some("it has the key under another id: remove and install the key"),
        (KeyAction::Use, None) => Some(NOT_INSTALLED),
        (KeyAction::Install, None) if member.keys.len() >= KEYS_MAX => Some("its keyring is full: remove a key first"),
        (KeyAction::Install, None) => {
            // A file without ids can hold a key only under the id that is derived from its secret.
            let fits = if member.stores_ids {
                !member.has_taken(key.id())
            } else {
                key.id() == derived_id(key)
            };
            (!fits).then_some("its key file cannot hold the id that other members need for this key: take another key")
        }
    }
}

impl KeyInventory {
    pub(super) fn new(keyring: &Keyring, stores_ids: bool) -> Self {
        Self {
            stores_ids,
            keys: keyring.keys().iter().map(|key| (key.id(), fingerprint(key))).collect(),
        }
    }

    /// Returns the id under which the member holds this key's secret.
    fn id_of(&self, key: &Key) -> Option<u8> {
        let wanted = fingerprint(key);
        self.keys.iter().find(|(_, held)| *held == wanted).map(|&(id, _)| id)
    }

    /// Returns true if an id is unavailable for a new key. In a file that stores no ids, keys may share one.
    fn has_taken(&self, id: u8) -> bool {
        self.stores_ids && self.keys.iter().any(|&(held, _)| held == id)
    }
}

impl KeyringEdit {
    /// Returns the changed keyring. Applying an edit again changes nothing.
    pub(super) fn apply(&self, keyring: &Keyring) -> Result<Keyring, String> {
        let mut keys = keyring.keys().to_vec();
        match *self {
            Self::Install(ref key) if keys.contains(key) => {}
            Self::Install(ref key) => keys.push(key.clone()),
            Self::Use(wanted) => {
                let at = keys
                    .iter()
                    .position(|key| fingerprint(key) == wanted)
                    .ok_or(NOT_INSTALLED)?;
                keys[..=at].rotate_right(1);
            }
            Self::Remove(unwanted) if fingerprint(&keys[0]) == unwanted => return Err(IS_PRIMARY.to_owned()),
            Self::Remove(unwanted) => keys.retain(|key| fingerprint(key) != unwanted),
        }

        // The new keyring keeps the old one's rule for plain datagrams.
        Ok(Keyring::with_shared_ids(&keys)
            .map_err(|error| error.to_string())?
            .with_plain(keyring.plain()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::secret::from_bytes;

    fn member(stores_ids: bool, keys: &[&Key]) -> KeyInventory {
        KeyInventory {
            stores_ids,
            keys: keys.iter().map(|key| (key.id(), fingerprint(key))).collect(),
        }
    }

    #[test]
    fn one_member_that_would_be_cut_off_prevents_a_change() {
        let [old, new] = [1, 2].map(|byte| from_bytes(&[byte; 16]).unwrap());
        let members = [member(false, &[&new, &old]), member(false, &[&old])];

        assert_eq!(plan(KeyAction::Use, &new, &members), Err(vec![(1, NOT_INSTALLED)]));
        assert_eq!(plan(KeyAction::Remove, &old, &members), Err(vec![(1, IS_PRIMARY)]));
        assert_eq!(
            plan(KeyAction::Use, &old, &members),
            Ok(KeyringEdit::Use(fingerprint(&old)))
        );

        let renumbered = Key::new(new.id().wrapping_add(1), *new.secret());
        assert!(
            plan(
                KeyAction::Use,
                &new,
                &[member(true, &[&old, &new]), member(true, &[&old, &renumbered])]
            )
            .is_err()
        );
        assert!(plan(KeyAction::Install, &new, &[member(false, &[&old; KEYS_MAX])]).is_err());
    }

    #[test]
    fn a_new_key_gets_an_id_that_every_file_can_hold() {
        let new = from_bytes(&[2; 16]).unwrap();
        let rival = Key::new(new.id(), [1; 32]);
        let later = |step| Key::new(new.id().wrapping_add(step), *new.secret());
        let install = |members: &[KeyInventory]| plan(KeyAction::Install, &new, members);

        assert_eq!(install(&[member(false, &[&rival])]), Ok(KeyringEdit::Install(later(0))));
        assert_eq!(install(&[member(true, &[&rival])]), Ok(KeyringEdit::Install(later(1))));

        let partly = [member(true, &[&rival]), member(true, &[&rival, &later(9)])];
        assert_eq!(install(&partly), Ok(KeyringEdit::Install(later(9))));
        assert!(install(&[member(true, &[&rival]), member(false, &[&rival])]).is_err());
    }
}
