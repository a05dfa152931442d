package suite_test

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
)

var _ = Describe("A cluster that starts cold", func() {
	const anyStart = "its nodes come up in any order, after a stop, a kill or a lost disk"
	When(anyStart+" (cold-start)", scenario("cold-start"), func() {
		proof := run() // the steps of ../coldstart.go, while clients write

		It("is stopped as a whole in three ways, and started node by node", func() {
			Expect(proof).To(HaveSteps("stop all nodes with SIGTERM", "start *, * apart"))
			Expect(proof).To(HaveSteps("stop all nodes with SIGKILL", "start *, * apart"))
			Expect(proof).To(HaveSteps("stop all nodes with SIGTERM", "wipe the disk of *", "start *, * apart"))
		})
		It("converges every time", func() {
			Expect(proof).To(Prove("converged"))
		})
		It("loses no acknowledged write", func() {
			Expect(proof).To(Prove("stream-intact", "kv-durable", "replicas-agree"))
		})
	})

	When("two of its three disks are empty (wiped-majority)", scenario("wiped-majority"), func() {
		proof := run()

		It("is stopped, loses the disks, and starts node by node", func() {
			Expect(proof).To(HaveSteps("stop all nodes with SIGTERM", "wipe the disks of *, *", "start *, 5s apart"))
		})
		It("converges", func() {
			Expect(proof).To(Prove("converged"))
		})
		It("loses no acknowledged write", func() {
			Expect(proof).To(Prove("stream-intact", "kv-durable", "replicas-agree"))
		})
	})
})
