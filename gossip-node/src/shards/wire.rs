//! Reads and writes the messages about shards. Each is the payload of a request or of its response.
//!
//! Numbers are big-endian. A `text` is its length as u16 and its UTF-8, and `slots` is a count and each slot as u16.
//!
//! ```text
//!   message    version u8 | kind u8 | the fields of that kind
//!   0 Call       key text | the request as JSON                             answered by 1, 2 or 3
//!   1 Done       the response as JSON
//!   2 Elsewhere
//!   3 NotRun     reason text
//!   4 Ask        status | since u64                                         answered by 5
//!   5 Report     status | hosts u64 | clock u64 | slots
//!   6 Give       status | receiver u64 | number u64 | total u32 | offset u32 | a part of a parcel      answered by 7
//!   7 Got        status | length u32
//!
//!   status     process u64 | version u64 | role u8 | name text | receipt
//!   receipt    0, or 1 (declined) or 2 (taken) | giver u64 | number u64
//!   parcel     slots | for each state: key text | length u32 | the state as JSON
//! ```

use bytes::{Buf as _, BufMut as _, Bytes};

/// The version of this format.
pub(super) const VERSION: u8 = 1;

/// The number of a group of keys that move together.
pub(super) type Slot = u16;

/// A random number that names one run of a set of shards at one member. Unlike a generation, it misses no restart.
pub(super) type ProcessId = u64;

/// The part that a member plays in a set of shards. All but a caller are *hosts*.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// It holds no slot, and takes none.
    Caller = 0,
    /// It becomes an owner once all other hosts know it.
    Joining = 1,
    /// It takes slots.
    Owner = 2,
    /// It gives its slots away, and may become an owner again.
    Draining = 3,
    /// It gives its slots away, and then becomes a caller for good.
    Leaving = 4,
}

/// What a member says about itself to one other member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Status {
    pub(super) process: ProcessId,
    /// Rises with each change of the role, because messages can overtake each other.
    pub(super) version: u64,
    pub(super) role: Role,
    /// The name that decides which slots the member owns. It stays if the member is renamed.
    pub(super) name: String,
    /// The fate of the last parcel from the addressee.
    pub(super) receipt: Option<Receipt>,
}

/// A receiver's final decision about a parcel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Receipt {
    pub(super) giver: ProcessId,
    pub(super) number: u64,
    pub(super) is_taken: bool,
}

/// A member's answer to the question which slots exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Report {
    /// The sum of the hosts that the member knows, itself included.
    pub(super) hosts: u64,
    /// The value for `since` in the next question.
    pub(super) clock: u64,
    /// The slots that it claims, holds, or has held after the clock showed `since`.
    pub(super) slots: Vec<Slot>,
}

/// A piece of an encoded [`Parcel`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) receiver: ProcessId,
    /// The parcel's number, which rises at each giver.
    pub(super) number: u64,
    pub(super) total: u32,
    pub(super) offset: u32,
    pub(super) bytes: Bytes,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Message {
    Call {
        key: String,
        payload: Bytes,
    },
    Done(Bytes),
    /// The call has not run, because this member does not hold the key's slot.
    Elsewhere,
    /// The call has not run, and no other member would run it.
    NotRun(String),
    Ask {
        status: Status,
        since: u64,
    },
    Report(Status, Report),
    Give(Status, Part),
    /// The receiver has this many bytes of the parcel.
    Got(Status, u32),
}

/// Whole slots with the states of their keys. A key has several states if they are yet to be merged.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Parcel {
    pub(super) slots: Vec<Slot>,
    pub(super) states: Vec<(String, Bytes)>,
}

impl Message {
    pub(super) fn write(&self) -> Bytes {
        let mut out = vec![VERSION];
        match self {
            Self::Call { key, payload } => {
                out.put_u8(0);
                put_text(&mut out, key);
                out.put_slice(payload);
            }
            Self::Done(payload) => {
                out.put_u8(1);
                out.put_slice(payload);
            }
            Self::Elsewhere => out.put_u8(2),
            Self::NotRun(reason) => {
                out.put_u8(3);
                put_text(&mut out, reason);
            }
            Self::Ask { status, since } => {
                out.put_u8(4);
                put_status(&mut out, status);
                out.put_u64(*since);
            }
            Self::Report(status, report) => {
                out.put_u8(5);
                put_status(&mut out, status);
                out.put_u64(report.hosts);
                out.put_u64(report.clock);
                put_slots(&mut out, &report.slots);
            }
            Self::Give(status, part) => {
                out.put_u8(6);
                put_status(&mut out, status);
                out.put_u64(part.receiver);
                out.put_u64(part.number);
                out.put_u32(part.total);
                out.put_u32(part.offset);
                out.put_slice(&part.bytes);
            }
            Self::Got(status, len) => {
                out.put_u8(7);
                put_status(&mut out, status);
                out.put_u32(*len);
            }
        }
        out.into()
    }

    /// Returns `None` if the message is malformed or has another version.
    pub(super) fn read(mut bytes: Bytes) -> Option<Self> {
        let input = &mut bytes;
        if input.try_get_u8().ok()? != VERSION {
            return None;
        }

        let message = match input.try_get_u8().ok()? {
            0 => Self::Call { key: text(input)?, payload: std::mem::take(input) },
            1 => Self::Done(std::mem::take(input)),
            2 => Self::Elsewhere,
            3 => Self::NotRun(text(input)?),
            4 => Self::Ask {
                status: status(input)?,
                since: input.try_get_u64().ok()?,
            },
            5 => Self::Report(status(input)?, report(input)?),
            6 => Self::Give(status(input)?, part(input)?),
            7 => Self::Got(status(input)?, input.try_get_u32().ok()?),
            _ => return None,
        };
        input.is_empty().then_some(message)
    }
}

impl Parcel {
    /// Returns the number of bytes that one state adds to a parcel.
    pub(super) fn state_len((key, state): &(String, Bytes)) -> usize {
        2 + key.len() + 4 + state.len()
    }

    pub(super) fn write(&self) -> Bytes {
        let mut out = Vec::new();
        put_slots(&mut out, &self.slots);
        for (key, state) in &self.states {
            put_text(&mut out, key);
            out.put_u32(u32::try_from(state.len()).expect("a parcel is limited"));
            out.put_slice(state);
        }
        out.into()
    }

    pub(super) fn read(mut bytes: Bytes) -> Option<Self> {
        let input = &mut bytes;
        let mut parcel = Self { slots: slots(input)?, states: Vec::new() };
        while !input.is_empty() {
            let key = text(input)?;
            let len = input.try_get_u32().ok()?;
            parcel.states.push((key, take(input, len as usize)?));
        }
        Some(parcel)
    }
}

/// Cuts a text that is too long, which only a reason can be.
fn put_text(out: &mut Vec<u8>, text: &str) {
    let len = text.floor_char_boundary(u16::MAX.into());
    out.put_u16(len as u16);
    out.put_slice(&text.as_bytes()[..len]);
}

fn put_slots(out: &mut Vec<u8>, slots: &[Slot]) {
    out.put_u16(u16::try_from(slots.len()).expect("no slot is listed twice"));
    slots.iter().for_each(|&slot| out.put_u16(slot));
}

fn put_status(out: &mut Vec<u8>, status: &Status) {
    out.put_u64(status.process);
    out.put_u64(status.version);
    out.put_u8(status.role as u8);
    put_text(out, &status.name);

    out.put_u8(status.receipt.map_or(0, |receipt| 1 + u8::from(receipt.is_taken)));
    if let Some(receipt) = status.receipt {
        out.put_u64(receipt.giver);
        out.put_u64(receipt.number);
    }
}

fn take(input: &mut Bytes, len: usize) -> Option<Bytes> {
    (len <= input.len()).then(|| input.split_to(len))
}

fn text(input: &mut Bytes) -> Option<String> {
    let len = input.try_get_u16().ok()?;
    Some(str::from_utf8(&take(input, len.into())?).ok()?.to_owned())
}

fn slots(input: &mut Bytes) -> Option<Vec<Slot>> {
    let count = input.try_get_u16().ok()?;
    (0..count).map(|_| input.try_get_u16().ok()).collect()
}

fn status(input: &mut Bytes) -> Option<Status> {
    const ROLES: [Role; 5] = [Role::Caller, Role::Joining, Role::Owner, Role::Draining, Role::Leaving];
    Some(Status {
        process: input.try_get_u64().ok()?,
        version: input.try_get_u64().ok()?,
        role: *ROLES.get(usize::from(input.try_get_u8().ok()?))?,
        name: text(input)?,
        receipt: match input.try_get_u8().ok()? {
            0 => None,
            fate @ (1 | 2) => Some(Receipt {
                giver: input.try_get_u64().ok()?,
                number: input.try_get_u64().ok()?,
                is_taken: fate == 2,
            }),
            _ => return None,
        },
    })
}

fn report(input: &mut Bytes) -> Option<Report> {
    Some(Report {
        hosts: input.try_get_u64().ok()?,
        clock: input.try_get_u64().ok()?,
        slots: slots(input)?,
    })
}

fn part(input: &mut Bytes) -> Option<Part> {
    Some(Part {
        receiver: input.try_get_u64().ok()?,
        number: input.try_get_u64().ok()?,
        total: input.try_get_u32().ok()?,
        offset: input.try_get_u32().ok()?,
        bytes: std::mem::take(input),
    })
}

/// Checks that reading accepts only what writing produces. The fuzzer calls this.
#[cfg(any(test, fuzzing))]
pub(super) fn check(data: &[u8]) {
    let bytes = Bytes::copy_from_slice(data);
    if let Some(message) = Message::read(bytes.clone()) {
        assert_eq!(message.write(), bytes);
    }
    if let Some(parcel) = Parcel::read(bytes.clone()) {
        assert_eq!(parcel.write(), bytes);
    }
}
