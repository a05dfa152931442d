package compose

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/container"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
)

// This file makes a service of the test's Compose project unreachable, and waits for a service to come back. The fault
// agent does the work, inside the service's network namespace. The service itself keeps running.

const outageID = "outage"

// An outage implements app.Outage.
type outage struct{ guest *docker.GuestAgent }

// CutOff implements app.Stack.
func (s *stack) CutOff(ctx context.Context, instance string) (app.Outage, error) {
	service := s.serviceOf(instance)
	// In a shared network namespace, the fault would also hit other services, or this machine.
	if mode := service.NetworkMode; mode == "host" || strings.Contains(mode, ":") {
		return nil, fmt.Errorf("it shares its network (network_mode: %s)", mode)
	}
	labels := s.engine.Labels(cluster.Spec{RunID: s.name, Name: s.name}, "", "agent")
	guest, err := s.engine.StartGuestAgent(ctx, s.instanceIDs[instance], labels)
	if err != nil {
		return nil, err
	}
	fault := agent.NetworkFault{ID: outageID, In: true, Out: true, Action: agent.ActionRefuse}
	if _, err := agent.SetNetworkFault.Call(ctx, guest, fault); err != nil {
		return nil, errors.Join(err, guest.Remove(ctx))
	}
	return outage{guest}, nil
}

func (s *stack) serviceOf(instance string) types.ServiceConfig {
	i := slices.IndexFunc(s.specs, func(spec app.Spec) bool { return slices.Contains(spec.Names(), instance) })
	return s.model.Services[s.specs[i].Service]
}

func (o outage) Noticed(ctx context.Context) bool {
	state, err := agent.ReadNetworkFault.Call(ctx, o.guest, agent.FaultID{ID: outageID})
	return err == nil && state.SeenIn > 0
}

func (o outage) End(ctx context.Context) error { return o.guest.Remove(ctx) }

// AwaitReady implements app.Stack.
func (s *stack) AwaitReady(ctx context.Context, instance string) error {
	_, err := s.await(ctx, s.instanceIDs[instance], func(state *container.State) bool {
		return state.Running && (state.Health == nil || state.Health.Status == container.Healthy)
	})
	return err
}
