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
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
)

// Labels that Compose sets.
const (
	labelProject = "com.docker.compose.project"
	labelService = "com.docker.compose.service"
)

const (
	pollEvery    = 200 * time.Millisecond
	createWithin = 3 * time.Minute
	removeWithin = time.Minute
)

// stack is one running copy of a project.
type stack struct {
	*Project
	name   string
	file   []byte
	engine *docker.Backend
	api    *client.Client

	services  map[string][]string // the ids of their containers
	instances map[string]string   // the same
	ended     map[string]*string  // when the last life of an instance did
	relays    map[string]*yamux.Session
	wrappers  string // their folder; "" for none
}

// Create implements app.Project.
func (p *Project) Create(ctx context.Context, accept func(app.Arrival)) (app.Stack, error) {
	engine, err := docker.New(ctx, docker.Options{})
	if err != nil {
		return nil, err
	}
	s := &stack{Project: p, name: "chaos-" + strings.ToLower(rand.Text()[:10]), engine: engine, api: engine.API(),
		services: map[string][]string{}, instances: map[string]string{}, ended: map[string]*string{},
		relays: map[string]*yamux.Session{}}
	if err := s.create(ctx, accept); err != nil {
		return nil, errors.Join(err, s.Remove(ctx))
	}
	return s, nil
}

func (s *stack) create(ctx context.Context, accept func(app.Arrival)) (err error) {
	model, copies := s.isolate(s.engine.Labels(cluster.Spec{RunID: s.name, Name: s.name}, "", "service"))
	s.addOwnNames(model)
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
		for _, id := range s.services[c.service] {
			if err := s.copy(ctx, c, id); err != nil {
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

func (s *stack) createContainers(ctx context.Context, model *types.Project) error {
	for _, service := range model.Services {
		clear(service.DependsOn) // Compose 1.29 would wait for the health of containers that it does not start
	}
	file, err := render(model)
	if err != nil {
		return err
	}
	// An interrupted Compose would leave requests that create containers after the sweep.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), createWithin)
	defer cancel()
	return s.compose(ctx, s.name, file, "up", "--no-start", "--no-build")
}

func (s *stack) list(ctx context.Context) ([]container.Summary, error) {
	all, err := s.api.ContainerList(ctx,
		client.ContainerListOptions{All: true, Filters: make(client.Filters).Add("label", labelProject+"="+s.name)})
	return all.Items, err
}

func (s *stack) findContainers(ctx context.Context) error {
	all, err := s.list(ctx)
	if err != nil {
		return fmt.Errorf("list the project's containers: %w", err)
	}
	slices.SortFunc(all, func(a, b container.Summary) int { return slices.Compare(a.Names, b.Names) })
	for _, c := range all {
		s.services[c.Labels[labelService]] = append(s.services[c.Labels[labelService]], c.ID)
	}
	for _, spec := range s.specs {
		ids := s.services[spec.Service]
		if len(ids) != spec.Instances {
			return fmt.Errorf("%s has %d containers, and should have %d", spec.Service, len(ids), spec.Instances)
		}
		for i, name := range spec.Names() {
			s.instances[name], s.ended[name] = ids[i], new("")
		}
	}
	return nil
}

// Up implements app.Stack. The gateway comes last, so that it takes no address that a service asks for.
func (s *stack) Up(ctx context.Context) error {
	args := []string{"up", "--detach", "--no-recreate", "--no-build"}
	for _, spec := range s.specs {
		args = append(args, spec.Service)
	}
	if len(s.specs) > 0 {
		if err := s.compose(ctx, s.name, s.file, args...); err != nil {
			return err
		}
	}
	return s.startRelay(ctx, gateway, nil)
}

// Remove implements app.Stack.
func (s *stack) Remove(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeWithin)
	defer cancel()
	for _, session := range s.relays {
		_ = session.Close() // its container is removed anyway
	}
	_, err := docker.Sweep(ctx, docker.SweepOptions{RunID: s.name})
	return errors.Join(err, s.engine.Close(), os.RemoveAll(s.wrappers))
}

// Restart implements app.Stack.
func (s *stack) Restart(ctx context.Context, instance string) error {
	_, err := s.api.ContainerStart(ctx, s.instances[instance], client.ContainerStartOptions{})
	return err
}

// Follow implements app.Stack.
func (s *stack) Follow(ctx context.Context, instance string, stdout, stderr io.Writer) (int, error) {
	id := s.instances[instance]
	c, err := s.await(ctx, id, func(state *container.State) bool { return state.Status != container.StateCreated })
	if err != nil {
		return 0, err
	}
	logs, err := s.api.ContainerLogs(ctx, id,
		client.ContainerLogsOptions{ShowStdout: true, ShowStderr: true, Follow: true, Since: *s.ended[instance]})
	if err != nil {
		return 0, err
	}
	defer func() { _ = logs.Close() }() // read-only
	if c.Config.Tty {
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
	*s.ended[instance] = c.State.FinishedAt
	return c.State.ExitCode, nil
}

func (s *stack) await(ctx context.Context, id string,
	done func(*container.State) bool) (container.InspectResponse, error) {
	for ; ; await.Sleep(ctx, pollEvery) {
		r, err := s.api.ContainerInspect(ctx, id, client.ContainerInspectOptions{})
		if err != nil || done(r.Container.State) {
			return r.Container, err
		}
	}
}

// Signal implements app.Stack.
func (s *stack) Signal(ctx context.Context, instance string, sig syscall.Signal) (err error) {
	switch id := s.instances[instance]; sig {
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
	made, err := s.api.ExecCreate(ctx, s.instances[instance],
		client.ExecCreateOptions{Cmd: []string{"sh", "-c", line}, Env: environ, AttachStdout: true, AttachStderr: true})
	if err != nil {
		return 0, err
	}
	attached, err := s.api.ExecAttach(ctx, made.ID, client.ExecAttachOptions{})
	if err != nil {
		return 0, err
	}
	defer attached.Close()
	defer context.AfterFunc(ctx, attached.Close)()
	if _, err := stdcopy.StdCopy(stdout, stderr, attached.Reader); err != nil && ctx.Err() == nil {
		return 0, err
	}
	for ; ; await.Sleep(ctx, pollEvery) {
		end, err := s.api.ExecInspect(ctx, made.ID, client.ExecInspectOptions{})
		if err != nil || !end.Running {
			return end.ExitCode, err
		}
	}
}
