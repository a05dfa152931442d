package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
	"github.com/unibus/unibus/sut/cluster/powerfs"
	"github.com/unibus/unibus/sut/cluster/simulation/control"
)

// controls are the methods that a harness can call, also from another machine.
var controls = func() map[string]handler {
	table := map[string]handler{}
	for _, h := range []handler{
		handle(control.Reset, (*Machine).reset),
		handle(control.Format, (*Machine).format),
		handle(control.Find, (*Machine).findMachine),
		handle(control.Start, (*Machine).startProgram),
		handle(control.State, (*Machine).state),
		handle(control.Exits, func(m *Machine, _ agent.None) ([]cluster.Exit, error) { return m.exits, nil }),
		handle(control.Signal, (*Machine).signalProgram),
		handle(control.Address, func(m *Machine, _ agent.None) (string, error) { return m.IP(), nil }),
		handle(control.Relocate, (*Machine).relocate),
		handle(control.PowerFail, (*Machine).powerFail),
		handle(control.PowerState, func(m *Machine, _ agent.None) (cluster.PowerState, error) { return m.Disk.State(), nil }),
		handle(control.SetFault, func(m *Machine, f cluster.DiskFault) (none agent.None, _ error) {
			return none, m.Disk.SetFault(f)
		}),
		handle(control.ClearFault, func(m *Machine, id string) (none agent.None, _ error) {
			m.Disk.ClearFault(id)
			return none, nil
		}),
		handle(control.Faults, func(m *Machine, _ agent.None) ([]cluster.DiskFaultState, error) {
			return m.Disk.Faults(), nil
		}),
		handle(control.Collect, func(m *Machine, _ agent.None) (uint64, error) {
			m.Collect()
			return m.Usage().LiveHeap, nil
		}),
		// no fault expires
		handle(agent.Renew, func(*Machine, agent.None) (agent.RenewResult, error) { return agent.RenewResult{}, nil }),
		handle(agent.SetNetworkFault, (*Machine).setNetworkFault),
		handle(agent.ReadNetworkFault, (*Machine).networkFault),
		handle(agent.ClearNetworkFault, (*Machine).clearNetworkFault),
		handle(agent.SetClock, (*Machine).setClock),
		handle(agent.ReadClock, (*Machine).clock),
		handle(agent.SetLimit, (*Machine).setLimit),
		handle(agent.ReadLimit, (*Machine).limitState),
		handle(agent.ClearLimit, (*Machine).clearLimit),
		handle(agent.ExhaustMemory, (*Machine).exhaustMemory),
		handle(agent.ListenUDP, (*Machine).listenUDP),
		handle(agent.SendUDP, (*Machine).sendUDP),
		timed(agent.CollectUDP, (*Machine).collectUDP),
		timed(agent.Dial, (*Machine).dial),
		timed(agent.Resolve, (*Machine).resolve),
	} {
		table[h.name] = h
	}
	return table
}()

// A handler implements a method.
type handler struct {
	name string
	call func(m *Machine, params []byte) (result any, took time.Duration, err error)
}

// handle binds a method to the function that implements it.
func handle[P, R any](method agent.Method[P, R], f func(*Machine, P) (R, error)) handler {
	return timed(method, func(m *Machine, p P) (r R, _ time.Duration, err error) {
		r, err = f(m, p)
		return r, 0, err
	})
}

// timed is handle for a function that also returns how long the call takes.
func timed[P, R any](method agent.Method[P, R], f func(*Machine, P) (R, time.Duration, error)) handler {
	return handler{string(method), func(m *Machine, params []byte) (any, time.Duration, error) {
		var p P
		if err := json.Unmarshal(params, &p); err != nil {
			return nil, 0, agent.BadRequest("decode parameters: %v", err)
		}
		return f(m, p)
	}}
}

// Call implements cluster.Agent: a machine is its own fault agent. No time passes in the world.
func (m *Machine) Call(_ context.Context, method string, params, result any) error {
	return m.call(method, mustEncode(params)).Decode(method, result)
}

func (w *World) call(machine int, name string, params []byte) control.Answer {
	if machine >= len(w.Machines) {
		return control.Answer{Error: agent.Unsupported("the world has no machine %d", machine)}
	}
	return w.Machines[machine].call(name, params)
}

func (m *Machine) call(name string, params []byte) (a control.Answer) {
	h, ok := controls[name]
	if !ok {
		a.Error = agent.Unsupported("a simulated machine has no method %q", name)
		return a
	}
	result, took, err := h.call(m, params)
	a.Took = took
	switch {
	case err != nil && !errors.As(err, &a.Error):
		a.Error = &agent.Error{Code: agent.CodeFailed, Text: err.Error()}
	case err == nil:
		a.Result = mustEncode(result)
	}
	return a
}

func mustEncode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("encode a call of the harness: " + err.Error())
	}
	return b
}

var (
	errRunning    = &agent.Error{Code: agent.CodeRunning, Text: cluster.ErrRunning.Error()}
	errNotRunning = &agent.Error{Code: agent.CodeNotRunning, Text: cluster.ErrNotRunning.Error()}
)

func (m *Machine) reset(_ agent.None) (none agent.None, _ error) {
	if m.Running() {
		return none, errRunning
	}
	m.Disk.fs = powerfs.NewSimulated(powerfs.Owner{}, diskPerm, m.trueTime)
	m.exit, m.rules, m.limits, m.Clock = -1, nil, limits{}, Clock{}
	m.exits, m.printed = nil, 0
	if m.LogFile == "" {
		return none, nil
	}
	return none, m.Root.Write(m.LogFile, nil)
}

func (m *Machine) format(kind cluster.FileSystem) (none agent.None, _ error) {
	m.Disk.fs.SetFileSystem(kind)
	return none, kind.Check()
}

func (m *Machine) startProgram(p control.StartParams) (none agent.None, _ error) {
	if m.Running() {
		return none, errRunning
	}
	program := m.w.Programs[p.Program]
	if program == nil {
		return none, fmt.Errorf("the world has no program %s", p.Program)
	}
	name := p.Program[:max(0, strings.IndexByte(p.Program+"@", '@'))]
	m.Program, m.Args, m.Env = program, append([]string{name}, p.Args...), p.Env
	if err := m.Start(); err != nil || !p.Output.IsValid() {
		return none, err
	}
	return none, m.pipeOutput(p.Output)
}

// pipeOutput connects the output of the running program to a listener, or kills the program.
func (m *Machine) pipeOutput(to netip.AddrPort) error {
	i := slices.IndexFunc(m.w.Machines, func(o *Machine) bool { return o.IP() == to.Addr().String() })
	if i < 0 || m.w.Machines[i].listeners[to.Port()] == nil {
		m.Kill()
		return fmt.Errorf("no program listens at %v for the output of %s", to, m.Name)
	}
	m.pipe, m.piped = m.w.open(m, m.w.Machines[i], to.Port()), true
	m.w.ends[m.pipe].generation = m.generation
	return nil
}

func (m *Machine) findMachine(name string) (int, error) {
	if i := m.w.Find(name); i >= 0 {
		return i, nil
	}
	return 0, fmt.Errorf("the world has no machine %s", name)
}

func (m *Machine) state(agent.None) (cluster.State, error) {
	s := cluster.State{Running: m.Running(), Paused: m.Running() && m.stopped, ExitCode: m.exit, OOMKilled: m.outOfMemory}
	if s.Running {
		s.PID, s.StartTime, s.ExitCode = m.generation, uint64(m.generation), 0
	}
	return s, nil
}

func (m *Machine) signalProgram(s syscall.Signal) (none agent.None, _ error) {
	if !m.Running() {
		return none, errNotRunning
	}
	m.Signal(s)
	return none, nil
}

func (m *Machine) relocate(agent.None) (string, error) {
	if m.Relocate() != nil {
		return "", errRunning
	}
	return m.IP(), nil
}

func (m *Machine) powerFail(loss cluster.PowerLoss) (cluster.Dropped, error) {
	if !m.Running() {
		return cluster.Dropped{}, errNotRunning
	}
	return m.powerOff(loss), nil
}
