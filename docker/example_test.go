package docker_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/cluster/program"
)

// Three nats-servers run in containers. The leader loses its network, and the others choose a new
// one.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute) // the first time it builds the programs
	defer cancel()
	linux := program.Options{GOOS: "linux"}
	server, err := program.Resolve(ctx, plainServer, linux)
	check(err)
	agent, err := program.Agent(ctx, linux)
	check(err)
	pause, err := program.Pause(ctx, linux)
	check(err)

	backend, err := docker.New(ctx, docker.Options{Agent: agent, Pause: pause})
	check(err)
	defer backend.Close() //nolint:errcheck // only an example
	c, err := backend.NewCluster(ctx, cluster.Spec{RunID: "example", Name: "isolate", Build: server, AdminKey: adminKey})
	check(err)
	defer c.Close(ctx) //nolint:errcheck // only an example
	for _, n := range c.Nodes() {
		check(n.Start(ctx))
	}
	observe.WaitConverged(ctx, c, observe.Want{})

	old, err := faults.Leader("meta").Pick(ctx, c, nil)
	check(err)
	in := &faults.Injector{Cluster: c}
	check(in.Run(ctx, faults.Isolate()(old...), func(ctx context.Context) error {
		var leader cluster.NodeID
		await.Until(ctx, 100*time.Millisecond, func() bool {
			leader, err = observe.Leader(ctx, c, "meta")
			return err == nil && leader != old[0]
		})
		fmt.Printf("%s is cut off, %s leads\n", old[0], leader)
		return ctx.Err()
	}))
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}
