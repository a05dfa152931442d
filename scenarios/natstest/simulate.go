package natstest

import "testing"

// Simulate runs body once for each of [Options.Seeds], each time with a new cluster on simulated
// machines. Nothing waits in real time, and faults of disks, clocks and the network work too.
//
//	natstest.Simulate(t, natstest.Options{Seeds: 100}, func(t *testing.T, c *natstest.Cluster) {
//		shop := NewShop(t, c.JetStream())
//		shop.Order(rand.IntN(100))
//		c.Kill(c.Leader("ORDERS"))
//		shop.Order(100)
//		c.Verify()
//	})
//
// The seed determines the delay of each packet, the scheduling of goroutines, and all random numbers. Simulate stops
// at the first seed that fails, and prints a command that reproduces that run exactly.
//
// Simulate recompiles the package's tests to WebAssembly, to run on a simulated machine. For each seed, TestMain and
// the calling test run there from the beginning. They can read the module's files, but have no access to the host's
// environment or network, and cannot start processes. Changes that body makes to variables and files are not visible
// on the host, so check all results inside body.
func Simulate(t *testing.T, o Options, body func(t *testing.T, c *Cluster)) {
	t.Helper()
	// Package testing numbers subtests of the same name, which identifies each call of Simulate in a test both on the
	// host and in the simulation.
	t.Run("simulated", func(t *testing.T) {
		t.Helper()
		simulate(t, o, body)
	})
}

// The simulated test reports its result by creating one of these files. The exit code is not enough, because it is
// also 0 if body never ran.
const passedFile, skippedFile = "/passed", "/skipped"
