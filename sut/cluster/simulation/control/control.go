// Package control is the protocol between a harness that runs on a simulated machine and the
// simulator. It adds to the methods of package agent what a container engine does elsewhere.
package control

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
)

// Methods. Each is about one machine.
const (
	Reset      agent.Method[agent.None, agent.None]               = "reset"  // an empty data disk and an empty log
	Format     agent.Method[cluster.FileSystem, agent.None]       = "format" // the data disk, after Reset
	Start      agent.Method[StartParams, agent.None]              = "start"
	State      agent.Method[agent.None, cluster.State]            = "state" // without Started
	Exits      agent.Method[agent.None, []cluster.Exit]           = "exits"
	Signal     agent.Method[syscall.Signal, agent.None]           = "signal-program"
	Address    agent.Method[agent.None, string]                   = "address"
	Relocate   agent.Method[agent.None, string]                   = "relocate" // returns the new address
	PowerFail  agent.Method[cluster.PowerLoss, cluster.Dropped]   = "power-fail"
	PowerState agent.Method[agent.None, cluster.PowerState]       = "power-state"
	SetFault   agent.Method[cluster.DiskFault, agent.None]        = "set-disk-fault"
	ClearFault agent.Method[string, agent.None]                   = "clear-disk-fault" // by id
	Faults     agent.Method[agent.None, []cluster.DiskFaultState] = "disk-faults"
	// Find returns the number of the machine with a name. Any machine answers.
	Find agent.Method[string, int] = "find-machine"
	// Collect starts a collection of garbage, and returns the bytes in use at the one before.
	Collect agent.Method[agent.None, uint64] = "collect-garbage"
)

// StartParams says what to run.
type StartParams struct {
	Program string   `json:"program"` // as the world knows it
	Args    []string `json:"args"`    // without the program's name
	Env     []string `json:"env"`
	// Output is the address of a listener, which gets a connection with all that the program prints.
	// The connection ends with the program.
	Output netip.AddrPort `json:"output,omitzero"`
}

// Answer is what a method returns.
type Answer struct {
	Result json.RawMessage `json:"result,omitempty"`
	Error  *agent.Error    `json:"error,omitempty"`
	Took   time.Duration   `json:"took,omitempty"` // the caller has the answer after so long
}

// Decode returns the error of a call, or stores its result. result may be nil.
func (a Answer) Decode(method string, result any) error {
	switch {
	case a.Error != nil:
		return a.Error
	case result == nil || len(a.Result) == 0:
		return nil
	}
	if err := json.Unmarshal(a.Result, result); err != nil {
		return fmt.Errorf("read the simulator's answer to %s: %w", method, err)
	}
	return nil
}
