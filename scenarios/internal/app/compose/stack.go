package compose

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/hashicorp/yamux"
	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// This file creates, controls and removes one test copy of the user's Compose project. The user's Compose command
// creates and starts the containers, from a file that isolate has rewritten; everything else uses the Docker API.
// Relays are containers that pass connections between the copy and the harness (see relay.go). One stands in for each
// NATS service, and the gateway relay lets the harness reach the other services.

// Labels that Compose sets.
const (
	labelProject = "com.docker.compose.project"
	labelService = "com.docker.compose.service"
)

const (
	pollInterval  = 200 * time.Millisecond
	createTimeout = 3 * time.Minute
	removeTimeout = time.Minute
)

// stack is one running copy of a project. It implements app.Stack. An instance is one container of a service.
type stack struct {
	*Project // its specs are the services that run as the user's application

	name   string // the Compose project name, chosen at random
	file   []byte // the rewritten Compose file
	engine *docker.Backend
	api    *client.Client

	containerIDs map[string][]string // by service
	instanceIDs  map[string]string   // container ID by instance name
	// lastExit is when each instance last exited, so that Follow skips older output. The values are pointers, so that
	// following several instances at once does not write to the map.
	lastExit   map[string]*string
	relays     map[string]*yamux.Session // by service
	wrapperDir string                    // created by WrapCompose; "" until then
}

// Create implements app.Project.
func (p *Project) Create(ctx context.Context, accept func(app.IncomingConn)) (app.Stack, error) {
	engine, err := docker.New(ctx, docker.Options{Agent: p.agent})
	if err != nil {
		return nil, err
	}
	s := &stack{Project: p, name: "chaos-" + strings.ToLower(rand.Text()[:10]), engine: engine, api: engine.API(),
		containerIDs: map[string][]string{}, instanceIDs: map[string]string{}, lastExit: map[string]*string{},
		relays: map[string]*yamux.Session{}}
	if err := s.create(ctx, accept); err != nil {
		return nil, errors.Join(err, s.Remove(ctx))
	}
	return s, nil
}

// create creates the containers, copies the writable bind mounts, and starts the relays that replace the NATS
// services.
func (s *stack) create(ctx context.Context, accept func(app.IncomingConn)) (err error) {
	// The labels carry s.name as the run ID, by which Remove finds everything that the copy has created.
	model, copies := s.isolate(s.engine.Labels(cluster.Spec{RunID: s.name, Name: s.name}, "", "service"))
	s.addUniqueHosts(model)
	if err := useHostPaths(model, s.engine.HostPath); err != nil {
		return err
	}
	if s.file, err = render(model); err != nil {
		return err
	}
	if err := s.createContainers(ctx, model); err != nil {
		return err
	}
	if err := s.findContainers(ctx); err != nil {
		return err
	}
	for _, c := range copies {
		for _, id := range s.containerIDs[c.service] {
			if err := s.copyBind(ctx, c, id); err != nil {
				return fmt.Errorf("copy the bind mount %s: %w", c.source, err)
			}
		}
	}
	for _, name := range model.ServiceNames() {
		if !s.isNATS(name) {
			continue
		}
		if err := s.startRelay(ctx, name, accept); err != nil {
			return err
		}
	}
	return nil
}

// createContainers has Compose create all containers without starting them. It removes the dependencies from model.
func (s *stack) createContainers(ctx context.Context, model *types.Project) error {
	for _, service := range model.Services {
		clear(service.DependsOn) // Compose 1.29 would wait for the health of containers that it does not start
	}
	file, err := render(model)
	if err != nil {
		return err
	}
	// Ignore cancellation. Requests of an interrupted Compose could still create containers after Remove has cleaned up.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), createTimeout)
	defer cancel()
	return s.compose(ctx, s.name, file, "up", "--no-start", "--no-build")
}

func (s *stack) list(ctx context.Context) ([]container.Summary, error) {
	result, err := s.api.ContainerList(ctx,
		client.ContainerListOptions{All: true, Filters: make(client.Filters).Add("label", labelProject+"="+s.name)})
	return result.Items, err
}

// findContainers records the container IDs of each service and instance.
func (s *stack) findContainers(ctx context.Context) error {
	containers, err := s.list(ctx)
	if err != nil {
		return fmt.Errorf("list the project's containers: %w", err)
	}
	slices.SortFunc(containers, func(a, b container.Summary) int { return slices.Compare(a.Names, b.Names) })
	for _, c := range containers {
		s.containerIDs[c.Labels[labelService]] = append(s.containerIDs[c.Labels[labelService]], c.ID)
	}
	for _, spec := range s.specs {
		ids := s.containerIDs[spec.Service]
		if len(ids) != spec.Instances {
			return fmt.Errorf("the service %s has %d containers, but its scale is %d", spec.Service, len(ids), spec.Instances)
		}
		for i, name := range spec.Names() {
			s.instanceIDs[name] = ids[i]
			s.lastExit[name] = new("")
		}
	}
	return nil
}

// Up implements app.Stack. The gateway starts last, so that it cannot take an IP address that a service has configured
// as static.
func (s *stack) Up(ctx context.Context) error {
	args := []string{"up", "--detach", "--no-recreate", "--no-build"}
	for _, spec := range s.specs {
		args = append(args, spec.Service)
	}
	if len(s.specs) > 0 { // without service names, Compose would start every service
		if err := s.compose(ctx, s.name, s.file, args...); err != nil {
			return err
		}
	}
	return s.startRelay(ctx, gatewayName, nil) // it has no listening ports, so it accepts nothing
}

// Remove implements app.Stack.
func (s *stack) Remove(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeTimeout)
	defer cancel()
	for _, session := range s.relays {
		_ = session.Close() // its container is removed anyway
	}
	_, err := docker.Sweep(ctx, docker.SweepOptions{RunID: s.name})
	return errors.Join(err, s.engine.Close(), os.RemoveAll(s.wrapperDir))
}

// Restart implements app.Stack.
func (s *stack) Restart(ctx context.Context, instance string) error {
	_, err := s.api.ContainerStart(ctx, s.instanceIDs[instance], client.ContainerStartOptions{})
	return err
}

// Follow implements app.Stack.
func (s *stack) Follow(ctx context.Context, instance string, stdout, stderr io.Writer) (int, error) {
	id := s.instanceIDs[instance]
	c, err := s.await(ctx, id, func(state *container.State) bool { return state.Status != container.StateCreated })
	if err != nil {
		return 0, err
	}
	logs, err := s.api.ContainerLogs(ctx, id,
		client.ContainerLogsOptions{ShowStdout: true, ShowStderr: true, Follow: true, Since: *s.lastExit[instance]})
	if err != nil {
		return 0, err
	}
	defer func() { _ = logs.Close() }() // read-only
	if c.Config.Tty {                   // Docker multiplexes stdout and stderr only without a terminal
		_, err = io.Copy(stdout, logs)
	} else {
		_, err = stdcopy.StdCopy(stdout, stderr, logs)
	}
	if err == nil {
		c, err = s.await(ctx, id, func(state *container.State) bool { return !state.Running })
	}
	if err != nil {
		return 0, err
	}
	*s.lastExit[instance] = c.State.FinishedAt
	return c.State.ExitCode, nil
}

// await polls a container until done accepts its state.
func (s *stack) await(ctx context.Context, id string,
	done func(*container.State) bool) (container.InspectResponse, error) {
	for ; ; await.Sleep(ctx, pollInterval) {
		r, err := s.api.ContainerInspect(ctx, id, client.ContainerInspectOptions{})
		if err != nil || done(r.Container.State) {
			return r.Container, err
		}
	}
}

// Signal implements app.Stack.
func (s *stack) Signal(ctx context.Context, instance string, sig syscall.Signal) (err error) {
	switch id := s.instanceIDs[instance]; sig {
	case cluster.SIGSTOP:
		_, err = s.api.ContainerPause(ctx, id, client.ContainerPauseOptions{})
	case cluster.SIGCONT:
		_, err = s.api.ContainerUnpause(ctx, id, client.ContainerUnpauseOptions{})
	case syscall.SIGTERM:
		_, err = s.api.ContainerStop(ctx, id, client.ContainerStopOptions{})
	default:
		_, err = s.api.ContainerKill(ctx, id, client.ContainerKillOptions{Signal: strconv.Itoa(int(sig))})
	}
	return err
}

// Exec implements app.Stack.
func (s *stack) Exec(ctx context.Context, instance, line string, environ []string,
	stdout, stderr io.Writer) (int, error) {
	created, err := s.api.ExecCreate(ctx, s.instanceIDs[instance],
		client.ExecCreateOptions{Cmd: []string{"sh", "-c", line}, Env: environ, AttachStdout: true, AttachStderr: true})
	if err != nil {
		return 0, err
	}
	attached, err := s.api.ExecAttach(ctx, created.ID, client.ExecAttachOptions{})
	if err != nil {
		return 0, err
	}
	defer attached.Close()
	defer context.AfterFunc(ctx, attached.Close)() // cancellation ends the blocked copy below
	if _, err := stdcopy.StdCopy(stdout, stderr, attached.Reader); err != nil && ctx.Err() == nil {
		return 0, err
	}
	for ; ; await.Sleep(ctx, pollInterval) {
		status, err := s.api.ExecInspect(ctx, created.ID, client.ExecInspectOptions{})
		if err != nil || !status.Running {
			return status.ExitCode, err
		}
	}
}
