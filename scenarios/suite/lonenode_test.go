package suite_test

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
)

var _ = Describe("A lone node", func() {
	for _, node := range []string{"n1", "n2", "n3"} {
		When(node+" starts alone, or outlives its peers (lone-node-"+node+")", scenario("lone-node-"+node), func() {
			proof := run() // the steps of ../lonenode.go, while clients write

			It("starts alone on an empty store, and again after the cluster has run", func() {
				Expect(proof).To(HaveSteps("start "+node, "wait until * answers", "wait 10s", "start *", "wait until * answers"))
				Expect(proof).To(HaveSteps("stop all nodes with SIGTERM", "start "+node, "wait until * answers", "wait 10s"))
			})
			It("loses both peers to SIGKILL", func() {
				Expect(proof).To(HaveSteps("kill n?,n?", "wait 20s", "heal"))
			})
			It("is not ready", func() {
				Expect(proof).To(Prove("never-ready-*"))
			})
			It("acknowledges no write", func() {
				Expect(proof).To(Prove("no-ack-*"))
			})
			It("is taken out of the load balancer, but stays alive", func() {
				Expect(proof).To(Prove("out-of-rotation", "live-*"))
			})
			It("serves again with a second node", func() {
				Expect(proof).To(Prove("writes-return", "two-ready"))
			})
			It("loses no acknowledged write", func() {
				Expect(proof).To(Prove("stream-intact", "control-durable"))
			})
		})
	}

	When("it was the meta leader (lone-node-leader)", scenario("lone-node-leader"), func() {
		proof := run()

		It("loses both peers to SIGKILL", func() {
			Expect(proof).To(HaveSteps("choose the survivor: leader of meta", "make the node of survivor the leader of ORDERS",
				"kill all nodes but survivor", "wait 20s"))
		})
		It("is not ready", func() {
			Expect(proof).To(Prove("never-ready-*"))
		})
		It("acknowledges no write", func() {
			Expect(proof).To(Prove("no-ack-*"))
		})
	})

	When("its peers freeze with their connections open (lone-node-frozen)", scenario("lone-node-frozen"), func() {
		proof := run()

		It("is the meta leader, and hears nothing from them", func() {
			Expect(proof).To(HaveSteps("choose the survivor: leader of meta", "pause all nodes but survivor", "wait 12s"))
		})
		It("is not ready", func() {
			Expect(proof).To(Prove("never-ready-*"))
		})
		It("acknowledges no write", func() {
			Expect(proof).To(Prove("no-ack-*"))
		})
	})
})
