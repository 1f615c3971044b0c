//! Topics are deleted while producers write to them. The node and other topics are not affected.

use chronik_tests::Node;

const TOPICS: usize = 20;

#[test]
fn topics_can_be_deleted_while_they_are_written() {
    let mut node = Node::start_default();
    node.produce("other", "before\n");
    let lines = (1..=300)
        .map(|line| line.to_string())
        .collect::<Vec<_>>()
        .join("\n");
    std::thread::scope(|scope| {
        for topic in (0..TOPICS).map(|number| format!("t{number}")) {
            node.create_topic(&topic, 20, 1);
            let (node, lines, name) = (&node, &lines, topic.clone());
            // The outcome is not checked: if the topic is deleted first, this fails or creates the
            // topic again.
            scope.spawn(move || node.run_with_input(&["produce", &name], lines));
            node.run(&["topic", "delete", &topic]).expect_success();
        }
    });
    node.produce("other", "after\n");
    assert_eq!(node.consume_all("other"), "before\nafter\n");
    node.stop();
    node.start();
    assert_eq!(node.consume_all("other"), "before\nafter\n");
}
