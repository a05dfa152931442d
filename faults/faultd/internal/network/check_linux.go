package network

import (
	"net/netip"
	"slices"

	"github.com/unibus/unibus/sut/cluster/agent"
)

// Bounds of network faults.
const (
	maxFaultID  = 128 // bytes
	maxPeers    = 256
	maxPorts    = 16
	maxRate     = 10_000_000 // kbit/s
	maxDelayMS  = 10_000
	perThousand = 1000 // the whole of an Impairment's chances
)

// checkFault checks a fault and returns the addresses of its peers, each once.
func checkFault(f agent.NetworkFault) ([]netip.Addr, error) {
	if err := checkScope(f); err != nil {
		return nil, err
	}
	if err := checkAction(f); err != nil {
		return nil, err
	}
	var out []netip.Addr
	for _, s := range f.Peers {
		a, err := netip.ParseAddr(s)
		if err != nil || !a.Is4() || a.IsUnspecified() || a.IsLoopback() || a.IsMulticast() {
			return nil, agent.BadRequest("network fault %q: peer %q is not the IPv4 address of a node", f.ID, s)
		}
		if !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	return out, nil
}

// checkScope rejects a fault that would hit all packets, or none.
func checkScope(f agent.NetworkFault) error {
	switch {
	case f.ID == "" || len(f.ID) > maxFaultID:
		return agent.BadRequest("a network fault needs an ID of 1 to %d bytes", maxFaultID)
	case !f.In && !f.Out:
		return agent.BadRequest("network fault %q covers neither incoming nor outgoing packets", f.ID)
	case len(f.Peers) > maxPeers || len(f.OwnPorts) > maxPorts || len(f.PeerPorts) > maxPorts:
		return agent.BadRequest("network fault %q has more than %d peers or %d ports", f.ID, maxPeers, maxPorts)
	case f.Action == agent.ActionRefuse:
		if !f.In || !f.Out || len(f.Peers)+len(f.OwnPorts)+len(f.PeerPorts) > 0 {
			return agent.BadRequest("network fault %q: refuse needs both directions, and no peers or ports", f.ID)
		}
	case len(f.Peers) == 0 && (len(f.OwnPorts) == 0) == (len(f.PeerPorts) == 0):
		return agent.BadRequest("network fault %q needs peers, or ports of one end", f.ID)
	}
	for _, port := range slices.Concat(f.OwnPorts, f.PeerPorts) {
		if port < 1 || port > 65535 {
			return agent.BadRequest("network fault %q: %d is not a port", f.ID, port)
		}
	}
	return nil
}

func checkAction(f agent.NetworkFault) error {
	switch f.Action {
	case agent.ActionImpair:
		if f.Duplicate > 0 && f.In {
			return agent.BadRequest("network fault %q: only outgoing packets can be duplicated", f.ID)
		}
		return checkImpairment(f.ID, f.Impairment)
	case agent.ActionHalfOpen:
		if len(f.Peers) == 0 || len(f.OwnPorts)+len(f.PeerPorts) > 0 || !f.In || !f.Out || f.ProbePort < 1 ||
			f.ProbePort > 65535 {
			return agent.BadRequest(
				"network fault %q: half-open needs peers, both directions and a probe port, and no other ports", f.ID)
		}
	case agent.ActionDrop, agent.ActionReset, agent.ActionRefuse:
	default:
		return agent.BadRequest("network fault %q: unknown action %q", f.ID, f.Action)
	}
	if f.Impairment != (agent.Impairment{}) {
		return agent.BadRequest("network fault %q: an impairment needs the action %q", f.ID, agent.ActionImpair)
	}
	return nil
}

func checkImpairment(id string, i agent.Impairment) error {
	for _, c := range []int{i.Loss, i.Duplicate, i.Corrupt, i.Reorder} {
		if c < 0 || c >= perThousand {
			return agent.BadRequest("network fault %q: a chance of %d per thousand is not between 0 and 999", id, c)
		}
	}
	switch {
	case i.DelayMS < 0 || i.DelayMS > maxDelayMS || i.JitterMS < 0 || i.JitterMS > i.DelayMS:
		return agent.BadRequest("network fault %q: cannot delay by %v +- %v ms: want up to %d, and no more jitter than delay",
			id, i.DelayMS, i.JitterMS, maxDelayMS)
	case i.Reorder > 0 && i.DelayMS == 0:
		return agent.BadRequest("network fault %q: reordering needs a delay", id)
	case i.RateKbit < 0 || i.RateKbit > maxRate:
		return agent.BadRequest("network fault %q: a rate of %d kbit/s is not between 0 and %d", id, i.RateKbit, maxRate)
	case i == agent.Impairment{Seed: i.Seed}:
		return agent.BadRequest("network fault %q impairs nothing", id)
	}
	return nil
}
