//go:build linux

package network

import (
	"encoding/json"
	"testing"

	"github.com/unibus/unibus/sut/cluster/agent"
)

// FuzzFault checks that an accepted fault hits some packets of other nodes, and never all packets.
func FuzzFault(f *testing.F) {
	for _, s := range []string{
		`{"id":"x","peers":["192.0.2.1"],"in":true}`, `{"id":"x","own_ports":[4222],"out":true}`,
		`{"id":"x","peers":["192.0.2.1"],"out":true,"action":"impair","loss":50}`,
		`{"id":"x","peers":["192.0.2.1"],"in":true,"out":true,"action":"half-open","probe_port":6222}`,
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, params []byte) {
		var fault agent.NetworkFault
		if json.Unmarshal(params, &fault) != nil {
			return
		}
		peers, err := checkFault(fault)
		if err != nil {
			return
		}
		if len(peers)+len(fault.OwnPorts)+len(fault.PeerPorts) == 0 || len(peers) > maxPeers || fault.ID == "" ||
			!fault.In && !fault.Out {
			t.Errorf("accepted: %+v", fault)
		}
		for _, a := range peers {
			if !a.Is4() || a.IsLoopback() || a.IsUnspecified() {
				t.Errorf("accepted peer %v", a)
			}
		}
	})
}
