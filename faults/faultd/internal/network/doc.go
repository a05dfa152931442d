// Package network drops, delays and damages packets, with rules in the kernel's packet filter. Only
// the network namespace of the calling process is affected. It works on Linux only.
//
//	faults := network.New()
//	defer faults.Close()
//	_, err := faults.Set(agent.NetworkFault{ID: "cut", Peers: []string{"192.0.2.7"}, In: true, Out: true})
//	...
//	_, err = faults.Renew() // more often than every agent.Lease, or the fault ends
//
// Delays and other impairments use NFQUEUE instead of netem. The kernel bypasses a queue that nobody
// reads, whereas a netem queueing discipline has no lease and would outlive a dead agent.
package network
