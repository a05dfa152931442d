//go:build unix

package main

import "syscall"

var execute = syscall.Exec
