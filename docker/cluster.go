package docker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"time"

	"github.com/testcontainers/testcontainers-go"

	"github.com/unibus/unibus/docker/internal/job"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/launch"
)

// closeTimeout bounds the removal of a cluster. It does not end with the caller's context.
const closeTimeout = 45 * time.Second

// dockerCluster is a cluster with a network of its own.
type dockerCluster struct {
	*launch.Credentials
	launch.Members
	b       *Backend
	spec    cluster.Spec
	network string // an ID, because names are not unique; "" after its removal
	pods    []*pod // with spare ones

	closing sync.Mutex
	moving  sync.Mutex // held while a pod changes its address
}

var _ cluster.Cluster = (*dockerCluster)(nil)

// NewCluster implements cluster.Backend.
func (b *Backend) NewCluster(ctx context.Context, spec cluster.Spec) (cluster.Cluster, error) {
	if spec.RunID == "" || spec.Name == "" || spec.Build.Path == "" || spec.AdminKey == "" {
		return nil, errors.New("create cluster: the spec needs a run ID, a name, a build and an admin key")
	}
	if b.opts.Pause == "" || b.opts.Agent == "" {
		return nil, errors.New("create cluster: the backend has no binaries of the pause container and the agent")
	}
	if err := launch.Check(spec); err != nil {
		return nil, fmt.Errorf("create cluster %s: %w", spec.Name, err)
	}
	images, err := b.podImages(ctx, spec.Build.Path)
	if err != nil {
		return nil, err
	}
	c, err := b.make(ctx, spec, images)
	if errors.Is(err, errUnreachable) {
		b.mu.Lock()
		b.publish = true // for all later clusters too: this engine's container addresses cannot be reached
		b.mu.Unlock()
		c, err = b.make(ctx, spec, images)
	}
	if err != nil {
		return nil, fmt.Errorf("create cluster %s: %w", spec.Name, err)
	}
	return c, nil
}

// podImages are the images of a node's three containers.
type podImages struct{ pause, daemon, agent image }

func (b *Backend) podImages(ctx context.Context, daemon string) (i podImages, err error) {
	if i.pause, err = b.image(ctx, b.opts.Pause); err != nil {
		return i, err
	}
	if i.agent, err = b.image(ctx, b.opts.Agent); err != nil {
		return i, err
	}
	i.daemon, err = b.image(ctx, daemon)
	return i, err
}

func (b *Backend) make(ctx context.Context, spec cluster.Spec, images podImages) (*dockerCluster, error) {
	b.mu.Lock()
	publish := b.publish || spec.Topology.DNS // clients keep their URLs when a node moves
	b.mu.Unlock()
	if job.Own().JoinsNetwork {
		publish = false // the engine's loopback interface is not ours
	}
	creds, err := launch.NewCredentials(spec)
	if err != nil {
		return nil, err
	}
	c := &dockerCluster{Credentials: creds, b: b, spec: spec}
	if err := c.build(ctx, images, publish); err != nil {
		return nil, errors.Join(err, c.Close(ctx))
	}
	return c, nil
}

var refusedInNames = regexp.MustCompile(`[^a-zA-Z0-9_.-]`)

// engineName begins the names of a cluster's network and containers. A cluster may be called after a user's file.
func engineName(spec cluster.Spec) string {
	return refusedInNames.ReplaceAllStringFunc("unibus-"+spec.RunID+"-"+spec.Name,
		func(s string) string { return fmt.Sprintf("_%x", s) })
}

func (c *dockerCluster) build(ctx context.Context, images podImages, publish bool) error {
	name := engineName(c.spec)
	if err := c.makeNetwork(ctx, name); err != nil {
		return err
	}
	var nodes []cluster.Node
	for _, n := range c.spec.Layout().Nodes() {
		p := &pod{c: c, id: n.ID, images: images, publish: publish}
		var err error
		if p.images.daemon, err = c.b.image(ctx, c.spec.BuildOf(n.ID).Path); err != nil {
			return err
		}
		p.volume = fmt.Sprintf("%s-%s", name, p.id)
		c.pods = append(c.pods, p)
		nodes = append(nodes, p)
	}
	c.SetLayout(c.spec.Layout(), nodes)
	if err := firstOf(c.each(func(p *pod) error { return p.startPause(ctx) })); err != nil {
		return err
	}
	if !publish && !Reachable(ctx, c.pods[0].addr) {
		if job.Own().JoinsNetwork {
			return errOutOfReach
		}
		return errUnreachable
	}
	return firstOf(c.each(func(p *pod) error { return p.createContainers(ctx) }))
}

func (c *dockerCluster) makeNetwork(ctx context.Context, name string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), createBound)
	defer cancel()
	//nolint:staticcheck // its successor connects to the engine once more for each network, and chooses the name itself
	n, err := c.b.provider.CreateNetwork(ctx, testcontainers.NetworkRequest{Name: name,
		Labels: c.b.Labels(c.spec, "", "network"), Driver: "bridge", Internal: job.Own().JoinsNetwork})
	if err != nil {
		return fmt.Errorf("create network: %w", Explain(err))
	}
	made, ok := n.(*testcontainers.DockerNetwork)
	if !ok {
		return fmt.Errorf("create network: unexpected kind %T", n)
	}
	c.network = made.ID
	return job.Own().Join(ctx, c.b.cli, c.network)
}

// errUnreachable means that this host cannot reach container addresses.
var errUnreachable = errors.New("container addresses cannot be reached from here")

// each calls f for all pods at once and joins the errors.
func (c *dockerCluster) each(f func(*pod) error) error {
	return await.Each(len(c.pods), func(i int) error {
		if err := f(c.pods[i]); err != nil {
			return fmt.Errorf("%s: %w", c.pods[i].id, err)
		}
		return nil
	})
}

// Spec implements cluster.Cluster.
func (c *dockerCluster) Spec() cluster.Spec { return c.spec }

// Close implements cluster.Cluster.
func (c *dockerCluster) Close(ctx context.Context) error {
	c.closing.Lock()
	defer c.closing.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	errs := []error{c.each(func(p *pod) error { return p.remove(ctx) })}
	if c.network != "" {
		if err := job.Own().RemoveNetwork(ctx, c.b.cli, c.network); Gone(err) {
			c.network = ""
		} else {
			errs = append(errs, fmt.Errorf("remove network: %w", err))
		}
	}
	return errors.Join(errs...)
}

// Collect implements cluster.Cluster.
func (c *dockerCluster) Collect(ctx context.Context, dir string) error {
	return c.each(func(p *pod) error {
		d := filepath.Join(dir, string(p.id))
		if err := os.MkdirAll(d, 0o755); err != nil {
			return fmt.Errorf("collect logs: %w", err)
		}
		return errors.Join(p.saveLog(ctx, filepath.Join(d, "daemon.log"), p.Logs),
			p.saveLog(ctx, filepath.Join(d, "agent.log"), p.agentLogs))
	})
}
