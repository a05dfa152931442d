package suite_test

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
)

var _ = Describe("A lone node", func() {
	for _, node := range []string{"n1", "n2", "n3"} {
		When(node+" starts alone, or outlives its peers", scenario("lone-node-"+node), func() {
			proof := run()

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

	When("it was the meta leader", scenario("lone-node-leader"), func() {
		proof := run()

		It("is not ready", func() {
			Expect(proof).To(Prove("never-ready-*"))
		})
		It("acknowledges no write", func() {
			Expect(proof).To(Prove("no-ack-*"))
		})
	})

	When("its peers freeze with their connections open", scenario("lone-node-frozen"), func() {
		proof := run()

		It("is not ready", func() {
			Expect(proof).To(Prove("never-ready-*"))
		})
		It("acknowledges no write", func() {
			Expect(proof).To(Prove("no-ack-*"))
		})
	})
})
