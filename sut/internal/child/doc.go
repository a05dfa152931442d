// Package child keeps the servers of a test from outliving a test binary that crashes.
package child
