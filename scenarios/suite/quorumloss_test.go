package suite_test

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
)

var _ = Describe("A cluster that loses two of its three nodes (quorum-loss)", scenario("quorum-loss"), func() {
	proof := run() // the steps of ../quorumloss.go, while clients write

	It("loses each pair to SIGKILL, and gets it back node by node", func() {
		Expect(proof).To(HaveSteps("kill n1", "kill n2", "wait 12s", "heal", "heal"))
		Expect(proof).To(HaveSteps("kill n1", "kill n3", "wait 12s", "heal", "heal"))
		Expect(proof).To(HaveSteps("kill n2", "kill n3", "wait 12s", "heal", "heal"))
	})
	It("acknowledges no write", func() {
		Expect(proof).To(Prove("no-ack-*"))
	})
	It("says within five seconds that it is not ready", func() {
		Expect(proof).To(Prove("survivor-not-ready-*", "no-false-ready"))
	})
	It("takes writes again when one node is back", func() {
		Expect(proof).To(Prove("writes-return-*"))
	})
	It("loses no acknowledged write", func() {
		Expect(proof).To(Prove("stream-intact", "kv-durable", "replicas-agree"))
	})
})
