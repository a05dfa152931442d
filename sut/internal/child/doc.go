// Package child ties a child process to its parent, so that the servers which a test starts do not outlive a test
// binary that crashes.
package child
