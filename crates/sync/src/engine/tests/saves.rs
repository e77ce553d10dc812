//! How often a file that keeps changing is sent.

use std::time::Duration;

use crate::sim::net::{Net, path};

/// Calls `change` every `period`. Returns for each call whether its change has reached the peer within that time.
fn arrivals(net: &mut Net, count: usize, period: Duration, change: impl Fn(&mut Net, usize)) -> Vec<bool> {
    let arrives = |number| {
        change(net, number);
        net.run(period);
        net.tree(0) == net.tree(1)
    };
    (0..count).map(arrives).collect()
}

fn versions(net: &Net) -> usize {
    net.engine(0).history().count()
}

#[test]
fn sixty_saves_arrive_at_once_and_later_ones_every_ten_seconds() {
    let mut net = Net::new(2);
    let period = Duration::from_millis(1500);
    let save = |net: &mut Net, number: usize| net.save(0, "main.py", &number.to_string());
    assert_eq!(arrivals(&mut net, 100, period, save)[..60], [true; 60]);
    let before = versions(&net);
    arrivals(&mut net, 200, period, save);
    assert_eq!(versions(&net) - before, 30);

    // A short rest ends the long interval, but restores only a few prompt saves.
    net.run(Duration::from_secs(60));
    let prompt = arrivals(&mut net, 20, period, save).into_iter().take_while(|has_arrived| *has_arrived).count();
    assert!((3..8).contains(&prompt), "{prompt}");
}

#[test]
fn open_file_gets_no_prompt_changes() {
    let mut net = Net::new(2);
    // These saves raise the interval to 10 s, and leave most of the budget.
    arrivals(&mut net, 6, Duration::from_millis(1500), |net, number| net.save(0, "log", &number.to_string()));
    let before = versions(&net);
    let append = |net: &mut Net, _| net.append_unclosed(0, &path("log"), b".").unwrap();
    arrivals(&mut net, 24, Duration::from_millis(2500), append);
    assert!((5..=6).contains(&(versions(&net) - before)), "{before}, {}", versions(&net));
}
