// Package seam is the only package that knows the private parts of the embedded nats-server. It has mechanisms;
// its callers decide when to use them.
//
// What it assumes of the server is in four places:
//
//	layout.go   types and fields, which it finds once, before main runs
//	links.go    functions and variables, which the linker joins by name
//	texts.go    log lines, which become events
//	tested/     for each tested release, digests of the functions that it relies on
//
// The tests named TestServer... compare these with the server's source. [Check] does at a node's start what is
// possible without the source. The other files are named after the part of the server that they serve.
package seam

import "errors"

// ErrServer means that the embedded nats-server is not as this package assumes.
var ErrServer = errors.New("this version of nats-server has other internals")
