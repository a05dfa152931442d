package promise

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
)

func TestOldRunsKeepTheirClaimsAboutReplicas(t *testing.T) {
	const mirror, ttls = `{"mirror":{}}`, `{"allow_msg_ttl":true}`
	for name, c := range map[string]struct {
		config   string
		filesEnd uint64
		ttl      int64
		want     string
	}{
		"a mirror":               {mirror, 9, 0, "The files"},
		"a mirror that buffers":  {mirror, 2, 0, "The nodes report"},
		"a stream that is short": {`{}`, 2, 0, "The files"},
		"expiry before the read": {ttls, 9, 1e9, "The nodes report"},
		"expiry during the read": {ttls, 9, 10e9, "Whether the replicas"},
	} {
		described := history.Metadata{Target: "S", Config: c.config, Use: &history.Use{Group: "A/S"}}
		run := &claimBuilder{all: streams{{Observed: workload.Observed{Target: "S"}}}, h: &history.History{
			Events: []history.Event{history.MetadataEvent("last", described)},
			Ops:    []history.Op{{Kind: history.Publish, Target: "S", TTL: c.ttl}},
			Replicas: []history.Replica{
				{Target: "A/S", Source: history.SourceJsz, Last: 9, Msgs: 1, At: 10e9},
				{Target: "A/S", Source: history.SourceBlocks, Last: c.filesEnd}}}}
		run.addReplicaClaims(false)
		said := run.notChecked
		for _, claim := range run.claims {
			said = append(said, claim.Text)
		}
		if len(said) != 1 || !strings.HasPrefix(said[0], c.want) {
			t.Errorf("%s: got %q, want %q", name, said, c.want)
		}
	}
}
