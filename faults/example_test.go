package faults_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/cluster/process"
	"github.com/unibus/unibus/sut/cluster/program"
)

// The leader of three nats-servers is killed. The injector measures that it is down, and starts it
// again.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute) // the first time it builds the programs
	defer cancel()
	server, err := program.Resolve(ctx, "nats-server@"+program.LatestServer, program.Options{})
	check(err)
	admin, err := nkeys.CreateUser()
	check(err)
	adminKey, err := admin.PublicKey()
	check(err)
	backend := process.New(process.Options{}) // package docker has the backend for containers
	defer backend.Close()                     //nolint:errcheck // only an example
	c, err := backend.NewCluster(ctx, cluster.Spec{RunID: "example", Name: "kill", Build: server, AdminKey: adminKey})
	check(err)
	defer c.Close(ctx) //nolint:errcheck // only an example
	for _, n := range c.Nodes() {
		check(n.Start(ctx))
	}
	fmt.Println("ready:", observe.WaitConverged(ctx, c, observe.Want{}).OK)

	leader, err := faults.Leader("meta").Pick(ctx, c, nil)
	check(err)
	report := func(s history.Stage, _ faults.Fault, o faults.Observation, _ time.Duration) {
		fmt.Printf("%s: in force %t\n", s, o.InForce)
	}
	in := &faults.Injector{Cluster: c, Report: report}
	check(in.Run(ctx, faults.Kill()(leader...), func(context.Context) error { return nil }))
	// Output:
	// ready: true
	// absent: in force false
	// decided: in force false
	// in-force: in force true
	// others: in force false
	// still-on: in force true
	// healing: in force false
	// healed: in force false
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}
