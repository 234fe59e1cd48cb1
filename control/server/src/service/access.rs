//! Finds the account of a token, and checks what an account may do. If it may not view a host or a job, it gets the
//! same refusal as if that host or job did not exist.

use std::collections::BTreeSet;
use std::sync::Arc;

use hearsay_control::model::account::{ALL, Role, Roles};
use hearsay_control::model::action::Action;
use hearsay_control::model::digest::Digest;
use hearsay_control::model::host::Host;
use hearsay_control::model::job::JobId;
use hearsay_control::model::select::Select;
use hearsay_control::model::step::Step;
use hearsay_web::Problem;

use super::{App, refusal_to_problem};
use crate::clock::wall_time;
use crate::store::{self, Store, Token, TokenPurpose, unknown_job};

/// The account that sent a request.
#[derive(Debug, Clone)]
pub(crate) struct Account {
    pub(crate) name: String,
    pub(crate) roles: Roles,
    /// The hash of the request's token.
    pub(crate) token_hash: String,
    /// True if the token comes from a login with a password, and false for a program's token from `POST /api/tokens`.
    is_login: bool,
    /// The artifacts that the account may use without having uploaded them, because it acts for a schedule that has
    /// them.
    pub(crate) schedule_artifacts: BTreeSet<Digest>,
}

/// The part of a job that an account may see.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Visibility {
    /// The account sees results and output, but no commands. It has only been allowed to run the job's schedule.
    Grantee,
    /// The account sees neither scripts nor the diffs of files.
    Viewer,
    /// The account also sees scripts and diffs, because it may operate all the job's hosts.
    Operator,
}

impl Visibility {
    /// Returns whether the output of an action is hidden. Only operators may see the output of a dry run that writes a
    /// file, or of a step that compares a configuration, because these print the contents of files.
    pub(crate) fn hides_output(self, action: &Action) -> bool {
        let is_dry_run = action.file().is_some_and(|file| file.dry_run);
        self != Self::Operator && (is_dry_run || action.step().is_some_and(Step::takes_delivery))
    }
}

pub(crate) fn no_token() -> Problem {
    let detail =
        "send the header \"Authorization: Bearer TOKEN\" with a token of POST /api/login. An old one may have ended";
    Problem::new(401, "no valid token", detail).at("Authorization")
}

fn held_token() -> Problem {
    let detail = "the server was restored from a backup: ask an admin to confirm this token and its account, with \
                  `hearsay token confirm` and `hearsay account confirm`";
    Problem::new(403, "not allowed", detail)
}

impl Account {
    /// Reads the account with this name, for work that comes without a token, such as a job from Kafka or a schedule's
    /// run. An account that does not exist has no roles.
    pub(crate) fn read(store: &Store, name: String) -> store::Result<Self> {
        Ok(Self {
            roles: store.roles(&name)?,
            name,
            token_hash: String::new(),
            is_login: false,
            schedule_artifacts: BTreeSet::new(),
        })
    }

    /// Fails with status 403 unless the account has `role` in `cluster`.
    pub(crate) fn require_role(&self, role: Role, cluster: &str) -> Result<(), Problem> {
        if self.roles.have(role, cluster) {
            return Ok(());
        }

        let name = &self.name;
        let role = role.name();
        let (place, flag) = match cluster {
            ALL => ("all clusters".to_owned(), String::new()),
            cluster => (format!("the cluster {cluster}"), format!(" --cluster {cluster}")),
        };
        let detail =
            format!("{name} needs the role {role} in {place}: `hearsay account role {name} {role}{flag}` gives it");
        Err(Problem::new(403, "not allowed", detail))
    }

    /// Fails with status 403 unless the account has `role` in at least one cluster.
    pub(crate) fn require_role_somewhere(&self, role: Role) -> Result<(), Problem> {
        if self.roles.clusters(role).is_some_and(|clusters| clusters.is_empty()) {
            self.require_role(role, ALL)
        } else {
            Ok(())
        }
    }

    /// Fails with status 403 if the request has a program's token. If such a token could create other tokens, removing
    /// it would not lock out somebody who has stolen it.
    pub(crate) fn require_login(&self) -> Result<(), Problem> {
        let detail = "the token of a program cannot do this: log in with a password";
        if self.is_login {
            Ok(())
        } else {
            Err(Problem::new(403, "not allowed", detail))
        }
    }

    /// Returns whether the account may view the host.
    pub(crate) fn can_view(&self, host: &Host) -> bool {
        self.roles.have(Role::Viewer, &host.cluster)
    }

    /// Restricts the choices of hosts in a new job or software update to the clusters that the account may operate.
    /// Fails with status 403 if that makes a valid choice invalid, or if the account may operate no cluster.
    pub(crate) fn restrict_to_operable(&self, hosts: &[Host], choices: Vec<&mut Select>) -> Result<(), Problem> {
        // `None` means that the account may operate all clusters.
        let Some(clusters) = self.roles.clusters(Role::Operator) else {
            return Ok(());
        };

        let visible = hosts.iter().filter(|host| self.can_view(host));
        for choice in choices {
            let chosen = choice.choose(visible.clone());
            choice.narrow(clusters.clone());
            if let Ok(chosen) = chosen
                && choice.choose(visible.clone()).is_err()
            {
                // At least one of the chosen hosts is in a cluster that the account may not operate. Name that cluster
                // in the error.
                let chosen = hosts.iter().filter(|host| chosen.contains(&host.name));
                for host in chosen {
                    self.require_role(Role::Operator, &host.cluster)?;
                }
            }
        }

        if clusters.is_empty() {
            self.require_role(Role::Operator, ALL)
        } else {
            Ok(())
        }
    }
}

impl App {
    /// Returns the account that owns the token with this hash. Fails with status 401 if the token is unknown or has
    /// expired.
    pub(crate) async fn account_of_token(self: &Arc<Self>, hash: String) -> Result<Account, Problem> {
        let find = move |store: &Store| {
            let (name, is_login) = match store.token(&hash)?.filter(|token| token.expires_at > wall_time()) {
                Some(Token { purpose: TokenPurpose::Login { account }, .. }) => (account, true),
                Some(Token { purpose: TokenPurpose::Api { account }, .. }) => (account, false),
                _ if store.is_token_held(&hash)? => return Ok(Err(held_token())),
                _ => return Ok(Err(no_token())),
            };
            let account = Account::read(store, name)?;
            Ok(Ok(Account { token_hash: hash, is_login, ..account }))
        };

        self.read(find).await?
    }

    /// Returns the account with this name, as [`Account::read`] does.
    pub(crate) async fn account_named(self: &Arc<Self>, name: String) -> Result<Account, Problem> {
        self.read(move |store| Account::read(store, name)).await
    }

    /// Reads an account again during a long request, with its present roles. Fails if its token has expired or was
    /// revoked since the request began.
    pub(crate) async fn recheck_account(self: &Arc<Self>, account: &Account) -> Result<Account, Problem> {
        self.account_of_token(account.token_hash.clone()).await
    }

    /// Returns the named host if the account has `role` in its cluster. A host that the account may not view counts as
    /// missing.
    pub(crate) async fn check_host(
        self: &Arc<Self>,
        account: &Account,
        name: &str,
        role: Role,
    ) -> Result<Host, Problem> {
        let hosts = self.read(Store::hosts).await?;
        let host = hosts
            .into_iter()
            .find(|host| host.name == name && account.can_view(host));
        let missing = || {
            Problem::new(
                404,
                "not found",
                format!("there is no host {name}: `hearsay host ls` lists the hosts"),
            )
        };
        let host = host.ok_or_else(missing)?;

        account.require_role(role, &host.cluster)?;
        Ok(host)
    }

    /// Checks that the account has `role` on all hosts of a job, and returns how much of the job it may see. A job that
    /// the account may not view counts as missing.
    pub(crate) async fn check_job(
        self: &Arc<Self>,
        account: &Account,
        id: JobId,
        role: Role,
    ) -> Result<Visibility, Problem> {
        let clusters = self.read(move |store| store.clusters_of_job(id)).await?;
        if clusters.is_empty() || !clusters.iter().all(|cluster| account.roles.have(Role::Viewer, cluster)) {
            // An account that may run the job's schedule can read the job, so calling it missing would mislead.
            let name = account.name.clone();
            if role > Role::Viewer && self.read(move |store| store.is_grantee_of_job(&name, id)).await? {
                let name = &account.name;
                let detail =
                    format!("{name} may only run the schedule of job {id}, and read its output: ask an operator");
                return Err(Problem::new(403, "not allowed", detail));
            }
            return Err(refusal_to_problem(unknown_job(id)));
        }

        clusters
            .iter()
            .try_for_each(|cluster| account.require_role(role, cluster))?;
        let is_operator = clusters
            .iter()
            .all(|cluster| account.roles.have(Role::Operator, cluster));
        Ok(if is_operator {
            Visibility::Operator
        } else {
            Visibility::Viewer
        })
    }

    /// Reads the hosts, and calls [`Account::restrict_to_operable`].
    pub(crate) async fn restrict_to_operable(
        self: &Arc<Self>,
        account: &Account,
        choices: Vec<&mut Select>,
    ) -> Result<(), Problem> {
        if account.roles.have(Role::Operator, ALL) {
            return Ok(());
        }

        let hosts = self.read(Store::hosts).await?;
        account.restrict_to_operable(&hosts, choices)
    }
}
