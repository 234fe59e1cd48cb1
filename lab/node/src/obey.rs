//! Validates the orders to sleep, leave or crash that reach a node of an experiment as datagrams on its gossip port.
//! Only a node that was started with `--obey network` accepts them.

use gossip_records::control::datagram::DatagramOrder;
use gossip_records::token::Token;

/// Authenticates the orders of a node with `--obey network`, and rejects replayed ones.
#[derive(Debug)]
pub(crate) struct OrderVerifier {
    /// The secret with which orders must be authenticated.
    token: Token,
    /// The sequence number of the last accepted order.
    last_sequence: Option<u64>,
}

impl OrderVerifier {
    pub(crate) fn new(token: Token) -> Self {
        Self { token, last_sequence: None }
    }

    /// Returns the order in a datagram if it is authenticated with the token, is newer than the last order, and is
    /// addressed to `life`, the number that identifies this start of the node.
    pub(crate) fn accept(&mut self, life: u64, datagram: &[u8]) -> Option<DatagramOrder> {
        let order = DatagramOrder::decode(datagram, &self.token)?;
        if order.life != life || self.last_sequence >= Some(order.sequence) {
            return None;
        }

        self.last_sequence = Some(order.sequence);
        Some(order)
    }
}

#[cfg(test)]
mod tests {
    use gossip_records::control::Outage;

    use super::*;

    #[test]
    fn an_order_counts_once_and_for_one_life() {
        let token = Token::random();
        let mut verifier = OrderVerifier::new(token.clone());
        let own_life = 5;
        let fault = 0;
        let mut accepts = |life, sequence| {
            verifier
                .accept(
                    own_life,
                    &DatagramOrder::new(life, sequence, fault, Outage::Leave).encode(&token),
                )
                .is_some()
        };

        let accepted = [(4, 9), (5, 0), (5, 0), (5, 2), (5, 1)].map(|(life, sequence)| accepts(life, sequence));
        assert_eq!(accepted, [false, true, false, true, false]);
    }
}
