//go:build mutant && mutant_slow_failover

package mutant

// Planted selects the bug in which fast failover does not run. Raft groups that lose their leader wait 4 to 9 s for
// nats-server's election timer.
const Planted = SlowFailover
