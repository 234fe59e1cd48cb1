//! Encodes and decodes *updates*: the items of a datagram that claim an incarnation and a state for a member.

use super::delta::PreviousAddress;
use super::{Reader, Writer};
use crate::model::address::Address;
use crate::model::member::{Claim, INCARNATION_MAX, METADATA_MAX, MemberState, Metadata};

/// Claim about a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Update<'a, A> {
    /// The member.
    pub addr: A,
    /// The member's incarnation and state.
    pub claim: Claim,
    /// The member that raised or confirmed the suspicion. Only an update about a suspect has an accuser.
    pub accuser: Option<A>,
    /// The member's metadata, with a version above 0. Only an update about a live member can have them. `None` means
    /// that the update says nothing about metadata.
    pub metadata: Option<Metadata<'a>>,
}

pub(super) const TAG_UPDATE: u8 = 0b0100_0000;
/// Set in the tag if the address is written as its difference from the previous address.
const HAS_DELTA_ADDRESS: u8 = 0b10_0000;
const HAS_METADATA: u8 = 0b1000;
const HAS_INCARNATION: u8 = 0b100;

#[inline(always)]
pub(super) fn read_incarnation(reader: &mut Reader<'_>) -> Option<u32> {
    reader.varint32().filter(|&incarnation| incarnation <= INCARNATION_MAX)
}

#[inline]
pub(super) fn is_update(tag: u8) -> bool {
    tag & 0b1101_0000 == TAG_UPDATE
}

/// Reads the fields of an update after its tag. `CHECKED` means that these bytes were validated before, so the check of
/// the address's form can be skipped.
#[inline(always)]
pub(super) fn read_update<'a, A: Address, const CHECKED: bool>(
    tag: u8,
    reader: &mut Reader<'a>,
    previous: &mut PreviousAddress,
) -> Option<Update<'a, A>> {
    let state = match tag & 0b11 {
        0 => MemberState::Alive,
        1 => MemberState::Suspect,
        2 => MemberState::Dead,
        _ => MemberState::Left,
    };

    let addr = if tag & HAS_DELTA_ADDRESS == 0 {
        previous.read_plain(reader)?
    } else {
        previous.read_delta::<A, CHECKED>(reader)?
    };
    let incarnation = if tag & HAS_INCARNATION == 0 {
        0
    } else {
        // Incarnation 0 is not valid here, because it is encoded by omitting the field.
        read_incarnation(reader).filter(|&incarnation| incarnation > 0)?
    };

    let accuser = if state == MemberState::Suspect {
        Some(reader.address()?)
    } else {
        None
    };
    let metadata = if tag & HAS_METADATA == 0 {
        None
    } else if state.is_live() {
        // Version 0 is not valid here, because it is encoded by omitting the field.
        let version = reader.varint32().filter(|&version| version > 0)?;
        Some(Metadata { version, bytes: reader.string(METADATA_MAX)? })
    } else {
        return None;
    };

    Some(Update {
        addr,
        claim: Claim { incarnation, state },
        accuser,
        metadata,
    })
}

/// Writes an update, and returns its address as the `PreviousAddress` for the next update. Returns `None` if it does
/// not fit.
#[inline(always)]
pub(super) fn write_update<A: Address>(
    writer: &mut Writer<'_>,
    update: &Update<'_, A>,
    previous: &PreviousAddress,
) -> Option<PreviousAddress> {
    let Claim { incarnation, state } = update.claim;
    let metadata = update
        .metadata
        .filter(|metadata| state.is_live() && metadata.version > 0);
    let coded = previous.encode_next(&update.addr)?;

    // `shared_ends` counts the leading and trailing bytes that the address shares with the previous one. It is `None`
    // if writing the difference would not be shorter.
    let tag = TAG_UPDATE
        | state as u8
        | if coded.shared_ends.is_some() {
            HAS_DELTA_ADDRESS
        } else {
            0
        }
        | if incarnation > 0 { HAS_INCARNATION } else { 0 }
        | if metadata.is_some() { HAS_METADATA } else { 0 };
    writer.u8(tag)?;

    let next = coded.write(writer, &update.addr)?;
    if incarnation > 0 {
        writer.varint(u64::from(incarnation))?;
    }
    if state == MemberState::Suspect {
        // Without an accuser, the address of the suspect stands in its place.
        writer.address(update.accuser.as_ref().unwrap_or(&update.addr))?;
    }
    if let Some(Metadata { version, bytes }) = metadata {
        writer.varint(u64::from(version))?;
        writer.string(bytes)?;
    }
    Some(next)
}
