//go:build mutant && mutant_acks_before_sync

package mutant

// Planted: a stream with one replica sends the acks and deliveries of a group before its sync.
const Planted = AcksBeforeSync
