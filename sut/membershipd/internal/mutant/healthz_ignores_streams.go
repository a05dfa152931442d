//go:build mutant && mutant_healthz_ignores_streams

package mutant

// Planted: /healthz and the status look only at the streams of the control plane. A node is healthy
// while it still copies those of the users.
const Planted = HealthzIgnoresStreams
