//! Commands for new users, logged when a node is ready.

use std::net::SocketAddr;

use chronik_client::DEFAULT_BOOTSTRAP;

/// Commands that write to this node and read from it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct QuickStart {
    /// The address of the node for clients on the same machine.
    bootstrap: String,
    commands: [String; 3],
}

impl QuickStart {
    /// `program` is the path of the `chronik` command, and `kafka_addr` the address that the node
    /// listens on.
    pub(super) fn new(program: &str, kafka_addr: SocketAddr) -> Self {
        let ip = kafka_addr.ip();
        let bootstrap = if ip.is_unspecified() || ip.is_loopback() && ip.is_ipv4() {
            format!("localhost:{}", kafka_addr.port())
        } else {
            kafka_addr.to_string()
        };
        let flag = if bootstrap == DEFAULT_BOOTSTRAP {
            String::new()
        } else {
            format!(" --bootstrap {bootstrap}")
        };
        let commands = [
            format!("{program} topic create greetings --if-not-exists{flag}"),
            format!("echo 'hello, log' | {program} produce greetings{flag}"),
            format!("{program} consume greetings --from-beginning --exit-at-end{flag}"),
        ];
        Self {
            bootstrap,
            commands,
        }
    }

    /// Logs the commands in one line that can be pasted into a shell.
    pub(super) fn log(&self) {
        tracing::info!(
            bootstrap = self.bootstrap,
            "to try it, run: {}",
            self.commands.join(" && ")
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_connect_to_the_node() {
        for (kafka_addr, bootstrap, flag) in [
            ("0.0.0.0:9092", "localhost:9092", ""),
            ("[::]:9092", "localhost:9092", ""),
            ("127.0.0.1:9092", "localhost:9092", ""),
            (
                "127.0.0.1:4711",
                "localhost:4711",
                " --bootstrap localhost:4711",
            ),
            (
                "10.0.0.7:9092",
                "10.0.0.7:9092",
                " --bootstrap 10.0.0.7:9092",
            ),
            ("[::1]:9092", "[::1]:9092", " --bootstrap [::1]:9092"),
        ] {
            let address = kafka_addr.parse().expect("an address");
            let quick_start = QuickStart::new("./chronik", address);
            assert_eq!(quick_start.bootstrap, bootstrap);
            assert_eq!(
                quick_start.commands[1],
                format!("echo 'hello, log' | ./chronik produce greetings{flag}")
            );
        }
    }
}
