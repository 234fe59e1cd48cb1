//! The packet socket (see packet(7)) through which the reflector reads the frames of an experiment's nodes and sends
//! them back.

use std::io::{self, IoSliceMut};
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, OwnedFd};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, ControlMessageOwned, LinkAddr, MsgFlags, SockFlag, SockProtocol, SockType, bind, recvmsg, send,
    setsockopt, socket, sockopt,
};
use nix::sys::time::TimeSpec;
use nix::{libc, setsockopt_impl, sockopt_impl};

use super::frame::Mac;

/// The length of the *prefix*, a `struct virtio_net_hdr` that precedes every frame. The prefix says which checksum the
/// sender left to the hardware. Without it, a reflected frame would have a wrong checksum. A prefix of all zeros marks
/// a frame whose checksums are complete.
pub(super) const PREFIX_BYTES: usize = 10;

/// The buffer size that fits the longest frame that the kernel has not segmented yet.
pub(super) const FRAME_BUFFER_BYTES: usize = PREFIX_BYTES + (1 << 16) + 64;

/// The size of the socket's receive buffer in bytes. It holds a few thousand frames.
const RECEIVE_BUFFER_BYTES: usize = 16 << 20;

/// The socket option that turns on the prefix, from `linux/if_packet.h`.
const PACKET_VNET_HDR: libc::c_int = 15;
/// The socket option that hides outgoing frames from the socket, from `linux/if_packet.h`.
const PACKET_IGNORE_OUTGOING: libc::c_int = 23;
sockopt_impl!(VnetHeader, SetOnly, libc::SOL_PACKET, PACKET_VNET_HDR, bool);
sockopt_impl!(IgnoreOutgoing, SetOnly, libc::SOL_PACKET, PACKET_IGNORE_OUTGOING, bool);

/// A frame that was read.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReceivedFrame {
    /// The frame's length, including the prefix.
    pub(super) len: usize,
    /// The time for which the frame waited in the kernel.
    pub(super) age: Duration,
}

/// A socket that reads all frames that arrive at one interface, and sends frames from that interface.
#[derive(Debug)]
pub(super) struct PacketSocket {
    fd: OwnedFd,
    pub(super) mac: Mac,
    /// The number of frames for which the receive buffer had no room, modulo 2³².
    pub(super) overflows: u32,
    /// The buffer for the control messages of `recvmsg`: the timestamp and the count of overflows.
    control_buffer: Vec<u8>,
}

impl PacketSocket {
    pub(super) fn open(interface: &str) -> io::Result<Self> {
        let mut interfaces = nix::ifaddrs::getifaddrs()?.filter(|entry| entry.interface_name == interface);
        let link: Option<LinkAddr> = interfaces.find_map(|entry| entry.address?.as_link_addr().copied());
        let link = link.ok_or_else(|| io::Error::other("there is no such network interface"))?;

        let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
        let fd = socket(AddressFamily::Packet, SockType::Raw, flags, SockProtocol::EthAll)?;
        bind(fd.as_raw_fd(), &link)?;

        setsockopt(&fd, VnetHeader, &true)?;
        setsockopt(&fd, IgnoreOutgoing, &true)?;
        setsockopt(&fd, sockopt::ReceiveTimestampns, &true)?;
        setsockopt(&fd, sockopt::RxqOvfl, &1)?;
        // Exceeding the system's limit on the buffer size needs a privilege. Without it, the size is capped at that
        // limit.
        setsockopt(&fd, sockopt::RcvBufForce, &RECEIVE_BUFFER_BYTES)
            .or_else(|_| setsockopt(&fd, sockopt::RcvBuf, &RECEIVE_BUFFER_BYTES))?;

        let mut socket = Self {
            fd,
            mac: link.addr().unwrap_or_default(),
            overflows: 0,
            control_buffer: nix::cmsg_space!(TimeSpec, u32),
        };

        // Queued frames are discarded, because the socket also received frames of other interfaces before it was bound.
        let mut buffer = vec![0; FRAME_BUFFER_BYTES];
        while socket.receive(&mut buffer)?.is_some() {}
        Ok(socket)
    }

    /// Reads a frame with its prefix into `buffer`. Returns `None` if no frame is waiting.
    pub(super) fn receive(&mut self, buffer: &mut [u8]) -> io::Result<Option<ReceivedFrame>> {
        let mut parts = [IoSliceMut::new(buffer)];
        let message = match recvmsg::<()>(
            self.fd.as_raw_fd(),
            &mut parts,
            Some(&mut self.control_buffer),
            MsgFlags::empty(),
        ) {
            Ok(message) => message,
            Err(Errno::EAGAIN | Errno::EINTR) => return Ok(None),
            Err(error) => return Err(error.into()),
        };

        let mut age = Duration::ZERO;
        for control in message.cmsgs()? {
            match control {
                ControlMessageOwned::ScmTimestampns(stamp) => {
                    age = SystemTime::now()
                        .duration_since(UNIX_EPOCH + Duration::from(stamp))
                        .unwrap_or_default();
                }
                ControlMessageOwned::RxqOvfl(count) => self.overflows = count,
                _ => {}
            }
        }

        Ok(Some(ReceivedFrame { len: message.bytes, age }))
    }

    /// Sends a frame with its prefix.
    pub(super) fn send(&self, frame: &[u8]) -> io::Result<()> {
        send(self.fd.as_raw_fd(), frame, MsgFlags::empty())?;
        Ok(())
    }
}

impl AsFd for PacketSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}
