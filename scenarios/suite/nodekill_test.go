package suite_test

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"

	"github.com/unibus/unibus/sut/cluster"
)

var _ = Describe("A cluster whose leaders and followers are killed in turn (node-kill)", scenario("node-kill"), func() {
	proof := run() // the steps of ../nodekill.go, while clients write and consume

	DescribeTable("loses a node to SIGKILL, once at rest and once in a row of kills", func(victim string) {
		Expect(proof).To(HaveSteps("kill "+victim, "wait 1s", "heal"))
		Expect(proof).To(HaveSteps("kill "+victim, "wait 3s", "heal"))
	},
		Entry("the leader of a stream", "leader of BUS/ORDERS"),
		Entry("a follower of that stream", "follower of BUS/ORDERS"),
		Entry("the meta leader", "leader of meta"),
	)
	It("loses no acknowledged write", func() {
		Expect(proof).To(Prove("stream-intact", "kv-durable", "replicas-agree"))
	})
	It("keeps its buckets linearizable", func() {
		Expect(proof).To(Prove("kv-linearizable"))
	})
	It("delivers every job, and none again after its ack", func() {
		Expect(proof).To(Prove("work-queue", "consumers-agree"))
	})
	It("goes on taking writes, from every client", func() {
		Expect(proof).To(Prove("write-gap*", "no-client-stranded"))
	})
	It("keeps the other nodes in the load balancer", func() {
		onlyIfPromised(cluster.ServesDuringElections)
		Expect(proof).To(Prove("in-rotation-*"))
	})
})
