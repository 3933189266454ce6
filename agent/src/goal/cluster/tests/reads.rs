//! Reads of the API that fail, are throttled or end early.

use std::time::Duration;

use super::*;
use crate::kubernetes::nodes;
use crate::node::facts;

#[tokio::test]
async fn error_of_the_api_is_no_node() {
    let host = initialised().await;
    host.state().cluster.shared().ready_from_ms = u64::MAX;
    nodes::own(&host, &sample::name("cp-1")).await.unwrap_err();
}

#[tokio::test]
async fn part_of_a_list_is_unknown() {
    let host = initialised().await;
    for number in 0..7 {
        edit(&host, &format!("/api/v1/nodes/worker-{number}"), |node| *node = json!({}));
    }
    assert_eq!(facts::nodes(&host).await.unwrap().len(), 8);
    host.state().cluster.shared().pages_expire = true;
    assert_eq!(facts::nodes(&host).await, None);
    // The first page of pods has only static ones.
    of(&scheduling::draining()[0]).check(&host).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn throttled_request_waits_for_retry_after() {
    let host = initialised().await;
    host.state().cluster.shared().throttled = 2;
    let mut list = Box::pin(nodes::list(&host));
    tokio::time::timeout(Duration::from_secs(13), &mut list).await.unwrap_err();
    assert_eq!(list.await.unwrap().len(), 1);
    host.state().cluster.shared().throttled = u32::MAX;
    nodes::list(&host).await.unwrap_err();
}
