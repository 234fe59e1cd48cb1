//! Sends the notifications of a module, and calls the URL of its heartbeat.

use hearsay_home_core::model::Now;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::driver::{Driver, QueuedInput};
use crate::clock;
use crate::http::delivery::{call_heartbeat, deliver};

/// The delay, in milliseconds, from which a message for ntfy states the time of its event.
const LATE_AFTER_MS: i64 = 60_000;

/// Runs deliveries outside the driver's thread, and returns their results to it.
pub(super) struct Notifier {
    pub(super) runtime: Handle,
    pub(super) driver: mpsc::WeakSender<QueuedInput>,
}

impl Notifier {
    /// Runs `request` as a task, and then runs the function that it returns on the driver's thread.
    fn spawn<R: FnOnce(&mut Driver) + Send + 'static>(&self, request: impl Future<Output = R> + Send + 'static) {
        let driver = self.driver.upgrade();
        self.runtime.spawn(async move {
            let report = request.await;
            driver?.send(QueuedInput::Request(Box::new(report))).await.ok()
        });
    }
}

impl Driver {
    /// Starts each delivery that is due. A failure is counted and logged like an exceeded limit.
    pub(super) fn send_notifications(&mut self, now: Now) {
        for delivery in self.house.channels.poll(now) {
            let at = delivery.notification.at;
            let time = (now.wall - at >= LATE_AFTER_MS).then(|| self.house.settings().format_time(at));

            self.notifier.spawn(async move {
                let result = deliver(&delivery.channel, &delivery.notification, time).await;
                move |driver: &mut Self| {
                    if let Some(error) = driver.house.channels.on_result(&delivery, result, clock::now()) {
                        let detail = format!("the channel {}: {error}", delivery.name);
                        driver.limits.count_exceeded_limit("notification", detail);
                    }
                }
            });
        }
    }

    /// Starts the call of the heartbeat, if one is due.
    pub(super) fn send_heartbeat(&mut self, now: Now) {
        let is_writable = self.require_writable().is_ok();
        let Some(heartbeat) = self.house.poll_heartbeat(is_writable, now) else {
            return;
        };

        self.notifier.spawn(async move {
            let result = call_heartbeat(&heartbeat).await;
            move |driver: &mut Self| {
                if let Some(error) = driver.house.heartbeat.on_result(&heartbeat, result, clock::now()) {
                    let detail = format!("the heartbeat: {error}");
                    driver.limits.count_exceeded_limit("notification", detail);
                }
            }
        });
    }
}
