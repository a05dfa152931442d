//go:build !unix

package main

// execute does nothing on platforms without exec. The process exits, and a supervisor has to restart it.
func execute(string, []string, []string) error { return nil }
