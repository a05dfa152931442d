//go:build !unix

package main

// execute leaves the restart to a supervisor.
func execute(string, []string, []string) error { return nil }
