//! Runs the tasks of a node. All of them run until their owner stops them, so a task that ends
//! before that is a failure of the node.

use chronik_base::io::propagate_panic;
use futures::future::BoxFuture;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// The result of a task. The error says why the task could not continue.
pub(crate) type TaskResult = Result<(), Box<dyn std::error::Error + Send + Sync>>;

/// A set of named tasks that are stopped together.
pub(crate) struct TaskGroup {
    stop: CancellationToken,
    tasks: JoinSet<(&'static str, TaskResult)>,
}

impl TaskGroup {
    pub(crate) fn new() -> Self {
        Self {
            stop: CancellationToken::new(),
            tasks: JoinSet::new(),
        }
    }

    /// Starts a task. It must end when its token is cancelled.
    pub(crate) fn spawn<F>(&mut self, name: &'static str, task: impl FnOnce(CancellationToken) -> F)
    where
        F: Future<Output = TaskResult> + Send + 'static,
    {
        self.spawn_boxed(name, Box::pin(task(self.stop.clone())));
    }

    /// Not generic, so that Tokio's machinery for a task is compiled once.
    fn spawn_boxed(&mut self, name: &'static str, task: BoxFuture<'static, TaskResult>) {
        self.tasks.spawn(async move { (name, task.await) });
    }

    /// Waits until a task ends by itself, and returns its name and the reason. Cancel safe.
    pub(crate) async fn failure(&mut self) -> String {
        match self.tasks.join_next().await.map(propagate_panic) {
            Some(Some((name, Ok(())))) => format!("{name}: ended unexpectedly"),
            Some(Some((name, Err(error)))) => format!("{name}: {error}"),
            Some(None) => unreachable!("these tasks are never aborted"),
            None => std::future::pending().await,
        }
    }

    /// Cancelling this token stops all tasks.
    pub(crate) fn stop_token(&self) -> CancellationToken {
        self.stop.clone()
    }

    /// Stops all tasks and waits for them.
    pub(crate) async fn stop(mut self) {
        self.stop.cancel();
        while let Some(result) = self.tasks.join_next().await {
            if let Some((name, Err(error))) = propagate_panic(result) {
                tracing::error!("{name}: {error}");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_failure_names_the_task_and_the_reason() {
        let mut tasks = TaskGroup::new();
        tasks.spawn("first", |_| async { Err("no disk".into()) });
        assert_eq!(tasks.failure().await, "first: no disk");
        tasks.spawn("second", |_| async { Ok(()) });
        assert_eq!(tasks.failure().await, "second: ended unexpectedly");
    }

    #[tokio::test]
    async fn stopping_waits_for_every_task() {
        let mut tasks = TaskGroup::new();
        let (sender, receiver) = tokio::sync::oneshot::channel();
        tasks.spawn("waits", |stop| async move {
            stop.cancelled().await;
            sender.send("stopped").map_err(Into::into)
        });
        tasks.stop().await;
        assert_eq!(receiver.await, Ok("stopped"));
    }
}
