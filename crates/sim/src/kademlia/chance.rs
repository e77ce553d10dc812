//! Random distributions of round-trip times and session lengths in a large network.

use std::f64::consts::TAU;
use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;

/// A log-normal distribution of round-trip times, as measured between home connections.
#[derive(Clone, Copy, Debug)]
pub struct RoundTrips {
    pub median: Duration,
    /// Standard deviation of the natural logarithm of the round-trip time. A spread of 0 makes all times equal. A spread of 0.6 puts the
    /// 95th percentile at 2.7 times the median.
    pub spread: f64,
}

impl RoundTrips {
    /// Returns the round-trip time between two nodes. The time is constant and is the same in both directions.
    pub fn between(&self, a: u32, b: u32) -> Duration {
        if self.spread == 0.0 {
            return self.median;
        }
        let pair = u64::from(a.min(b)) << 32 | u64::from(a.max(b));
        let first = mixed(pair);
        let second = mixed(!pair);
        // Convert two uniform numbers to a normally distributed number (Box and Muller 1958).
        let normal = (-2.0 * fraction(first).ln()).sqrt() * (TAU * fraction(second)).cos();
        self.median.mul_f64((self.spread * normal).exp())
    }
}

/// A Weibull distribution of session lengths. A session is the time that a node stays in the network.
#[derive(Clone, Copy, Debug)]
pub struct Sessions {
    pub mean: Duration,
    /// Weibull shape parameter. With 1, the distribution is exponential. Below 1, older nodes tend to stay longer. BitTorrent has a shape
    /// of 0.4 to 0.6 (Stutzbach and Rejaie 2006).
    pub shape: f64,
}

impl Sessions {
    /// Draws the full length of a session.
    pub fn draw(&self, rng: &mut ChaCha8Rng) -> Duration {
        let scale = self.mean.as_secs_f64() / gamma(1.0 + 1.0 / self.shape);
        let seconds = scale * (-fraction(rng.next_u64()).ln()).powf(1.0 / self.shape);
        Duration::from_secs_f64(seconds.min(1e9))
    }
}

/// Mixes `bits` into a pseudo-random value (the finalizer of SplitMix64, Steele et al. 2014).
const fn mixed(bits: u64) -> u64 {
    let bits = bits.wrapping_add(0x9E37_79B9_7F4A_7C15);
    let bits = (bits ^ (bits >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    bits ^ (bits >> 31)
}

/// Maps random bits to a number that is above 0 and at most 1.
fn fraction(bits: u64) -> f64 {
    ((bits >> 11) + 1) as f64 / (1_u64 << 53) as f64
}

/// Computes the gamma function for `x` above 1, accurate to a millionth. Stirling's series (Abramowitz and Stegun 6.1.37) is accurate only
/// for large arguments, so it is evaluated at `x + 10`, and the ten extra factors are divided out.
fn gamma(x: f64) -> f64 {
    let far = x + 10.0;
    let steps: f64 = (0..10).map(|step| x + f64::from(step)).product();
    (TAU / far).sqrt() * (far / std::f64::consts::E).powf(far) * (1.0 + 1.0 / (12.0 * far)) / steps
}

#[cfg(test)]
mod tests {
    use rand_chacha::rand_core::SeedableRng;

    use super::*;

    #[test]
    fn round_trip_times_follow_configured_distribution() {
        let trips = RoundTrips { median: Duration::from_millis(100), spread: 0.6 };
        let mut drawn: Vec<_> = (1..10_000).map(|other| trips.between(other, 0)).collect();
        assert_eq!(drawn[6], trips.between(0, 7));
        drawn.sort_unstable();
        let ms = |part: usize| drawn[drawn.len() * part / 100].as_millis();
        assert!((97..103).contains(&ms(50)) && (255..285).contains(&ms(95)), "{} {}", ms(50), ms(95));
    }

    #[test]
    fn random_session_lengths_have_configured_mean() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        for shape in [0.5, 1.0, 2.0] {
            let sessions = Sessions { mean: Duration::from_secs(3600), shape };
            let sum: Duration = (0..100_000).map(|_| sessions.draw(&mut rng)).sum();
            let mean = sum.as_secs_f64() / 1e5;
            assert!((3530.0..3670.0).contains(&mean), "{shape}: {mean}");
        }
    }
}
