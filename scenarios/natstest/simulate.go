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
// The seed decides the delay of each packet, the order of goroutines, and all random numbers. Simulate
// stops at the first seed that fails, and prints the command that repeats its run exactly.
//
// The package's tests are built again, for a simulated machine. There each seed runs TestMain and
// this test from its beginning, without the host's environment, network and child processes. The
// module's files can be read. What body does to variables and files stays there, so check results
// inside it.
func Simulate(t *testing.T, o Options, body func(t *testing.T, c *Cluster)) {
	t.Helper()
	// The name of the subtest tells several calls apart, on the host and in the simulation alike.
	t.Run("simulated", func(t *testing.T) {
		t.Helper()
		simulate(t, o, body)
	})
}

// The simulated test writes one of these files when it ends. Its exit code is 0 even if body never ran.
const passedFile, skippedFile = "/passed", "/skipped"
