//go:build mutant && mutant_forgotten_kept

package mutant

// Planted: a node expires messages while its clock is ahead, and afterwards starts with its present
// replicas.
const Planted = ForgottenKept
