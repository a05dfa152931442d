//go:build unix

package main

import "syscall"

// execute replaces the current process. It returns only on error.
var execute = syscall.Exec
