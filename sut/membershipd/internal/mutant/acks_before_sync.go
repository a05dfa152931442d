//go:build mutant && mutant_acks_before_sync

package mutant

// Planted selects the bug in which a single-replica stream sends a group commit's acks and deliveries before the sync.
const Planted = AcksBeforeSync
