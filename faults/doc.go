// Package faults injects faults into a cluster and verifies that they took effect. A fault that
// silently failed to happen would let every test pass, so each fault comes with a probe that
// measures it.
//
// The nodes that a fault hits are its victims. A [Selector] such as Leader("BUS/ORDERS") picks the
// victims, and a [Constructor] such as Kill() or PacketLoss(50) creates a [Fault] for them. An
// [Injector] injects and heals the fault, and probes before, during and after. A fault is "in
// force" while it is active.
//
//	victims, err := faults.Leader("BUS/ORDERS").Pick(ctx, c, rng)
//	...
//	in := &faults.Injector{Cluster: c}
//	err = in.Run(ctx, faults.Isolate()(victims...), func(ctx context.Context) error {
//		return expectNewLeader(ctx) // the fault is active here
//	})
//
// [Noop] turns a fault into a negative control, which injects nothing and which the probe must not
// see.
//
// Most faults are carried out by an agent that runs alongside each node; see package agent. Faults
// in the kernel or the file system hold a lease that the harness renews, so they end by themselves
// if the harness dies or hangs.
//
// # Steps and definitions
//
// Scenarios and experiment files describe faults as steps. A step consists of a fault name, a
// [Target] and parameters:
//
//	{fault: latency, target: west, link: gateway, delay: 80ms, for: 20s}
//
// [Lookup] finds the [Definition] for the name, and [ParseTarget] parses the target.
// [Definition.Check] validates the step against the topology before any node starts, and the
// definition's Make function creates the Fault. [Definitions] lists all definitions.
//
// # Operator actions
//
// An operator action is a change that an administrator would make, such as purging a stream or
// upgrading the nodes. Actions implement Fault too, but they are permanent: healing does not undo
// them. The exception is lame-duck, which is healed like a stop. See op.go.
//
// docs/catalogue.md lists the faults and the syntax of targets.
package faults
