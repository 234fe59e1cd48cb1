//! The states of members, the claims that nodes gossip about them, and the rules for which claim or metadata wins.

/// State of a member.
///
/// `Dead` is what the SWIM paper calls *faulty*, announced by its *Confirm*.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
pub enum MemberState {
    /// The member answers. It is probed, receives gossip, and counts as a member.
    Alive = 0,
    /// The member did not answer a probe. It still counts as a member, and may refute the suspicion by raising its
    /// incarnation.
    Suspect = 1,
    /// The member was declared faulty and no longer counts as a member. It may return with a higher incarnation.
    Dead = 2,
    /// The member left and no longer counts as a member. It may return with a higher incarnation.
    Left = 3,
}

impl MemberState {
    /// Returns true for a state that counts as a member: alive or suspect.
    #[must_use]
    pub const fn is_live(self) -> bool {
        matches!(self, Self::Alive | Self::Suspect)
    }
}

/// The highest incarnation that is accepted from the network. A member needs 2^30 refutations to reach it.
///
/// A forged claim can raise a member to this incarnation, where it then stays and can refute nothing more. For such a
/// member, a node therefore counts only its own suspicion, and a direct response from the member makes it alive again.
pub const INCARNATION_MAX: u32 = 1 << 30;

/// The maximum length of metadata that any configuration allows, in bytes.
pub const METADATA_MAX: usize = 256;

/// Returns the next incarnation, saturating at `INCARNATION_MAX`. Other nodes would refuse a higher incarnation, and
/// with it every datagram of the member that states it.
pub(crate) fn next_incarnation(incarnation: u32) -> u32 {
    incarnation.saturating_add(1).min(INCARNATION_MAX)
}

/// The number of incarnations that belong to one life of a member. A life begins at a multiple of this number, and each
/// refutation adds one. So other nodes can see from the incarnation that a member was restarted. After 256 refutations,
/// a member also appears to have restarted.
const INCARNATIONS_PER_LIFE: u32 = 256;

/// Returns the first incarnation of the life that follows the life of `incarnation`.
pub(crate) fn next_life(incarnation: u32) -> u32 {
    (life_of(incarnation) + 1)
        .saturating_mul(INCARNATIONS_PER_LIFE)
        .min(INCARNATION_MAX)
}

/// Returns the number of the life to which an incarnation belongs.
pub(crate) fn life_of(incarnation: u32) -> u32 {
    incarnation / INCARNATIONS_PER_LIFE
}

/// A claim that a member is in some state in some incarnation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
pub struct Claim {
    /// The member's *incarnation*: a number that only the member itself raises, to refute a claim or to return after a
    /// restart.
    pub incarnation: u32,
    /// State of the member according to the claim.
    pub state: MemberState,
}

impl Claim {
    /// Returns true if this claim replaces the `known` one (SWIM §4.2, extended).
    ///
    /// The higher incarnation wins. At the same incarnation, `Left` beats `Dead`, which beats `Suspect`, which beats
    /// `Alive`. This is a total order, so nodes agree whatever the order in which claims reach them.
    ///
    /// In the SWIM paper, a death (*Confirm*) is final. Here a higher incarnation revives a dead member, so that a
    /// member which was declared dead by mistake, or was restarted, returns by itself.
    #[must_use]
    #[inline]
    pub fn supersedes(self, known: Self) -> bool {
        (self.incarnation, self.state) > (known.incarnation, known.state)
    }
}

/// Bytes that a member publishes beside its address, with a version that only this member raises.
///
/// The derived ordering decides which metadata win, independently of any claim: the higher version wins. At the same
/// version the greater bytes win, so that nodes agree even if a restarted member reused a version for other bytes. A
/// member may receive metadata from its own earlier life that win over its present ones. It then raises its version
/// above theirs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Metadata<'a> {
    /// The version, which is 0 if the member has never published metadata.
    pub version: u32,
    /// The bytes.
    pub bytes: &'a [u8],
}

#[cfg(test)]
mod tests {
    use super::MemberState::{Alive, Dead, Left, Suspect};
    use super::*;

    /// Compares every claimed state with every known state, at a lower, the same and a higher incarnation.
    #[test]
    fn claims_have_the_documented_precedence() {
        let states = [Alive, Suspect, Dead, Left];
        // The expected results at the same incarnation. Rows are the claimed state, and columns are the known state.
        let same = [
            // Alive, Suspect, Dead, Left
            [false, false, false, false], // Alive
            [true, false, false, false],  // Suspect
            [true, true, false, false],   // Dead
            [true, true, true, false],    // Left
        ];

        for (row, &state) in states.iter().enumerate() {
            for (column, &known) in states.iter().enumerate() {
                let known = Claim { incarnation: 5, state: known };
                let claim = |incarnation| Claim { incarnation, state };
                assert!(!claim(4).supersedes(known), "{state:?} 4 against {known:?}");
                assert_eq!(
                    claim(5).supersedes(known),
                    same[row][column],
                    "{state:?} 5 against {known:?}"
                );
                assert!(claim(6).supersedes(known), "{state:?} 6 against {known:?}");
            }
        }
    }
}
