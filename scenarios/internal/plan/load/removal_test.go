package load_test

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/workload"
)

func TestKeyRemovalFitsTheBucket(t *testing.T) {
	const (
		rollups = `,"allow_rollup_hdrs":true`
		markers = rollups + `,"allow_msg_ttl":true,"subject_delete_marker_ttl":`
	)
	for _, c := range []struct {
		settings string
		ttl      time.Duration
		leftOut  string
	}{
		{"", 0, "purges"},
		{rollups, 0, "does not allow them"},
		{rollups + `,"allow_direct":true`, 0, "direct gets"},
		{markers + `600000000000,"max_msgs_per_subject":1`, 6 * time.Second, ""},
		{markers + `600000000000,"max_msgs_per_subject":5`, 0, "raises each TTL"},
		{markers + `9000000000,"max_msgs_per_subject":5`, 9 * time.Second, "TTLs of 6s"},
		{markers + `1000000000,"max_age":5000000000`, 0, "ttl of 5s comes first"},
	} {
		l := mustMake(t, with(t, `{"name":"KV_b","subjects":["$KV.b.>"]`+c.settings+"}"), "key-removal b")[0]
		w, said := l.Clients[0].(*workload.Sessions), strings.Join(l.LeftOut, "; ")
		if w.TTL != c.ttl || w.NoPurge != (c.settings == "") {
			t.Errorf("%+v: the TTL is %v, without purges: %t", c, w.TTL, w.NoPurge)
		}
		if !strings.Contains(said, c.leftOut) || c.leftOut == "" && said != "" {
			t.Errorf("%+v: it says %q", c, said)
		}
	}
}

func TestKeyRemovalDemandsExpiryUnlessTheServerIsTooOld(t *testing.T) {
	for bucket, demands := range map[string]bool{"b": false, "another": true} {
		rec, err := history.NewRecorder(io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		rec.Event(history.Event{Kind: "note", Data: map[string]any{workload.NoKeyTTLs: bucket}})
		r := &engine.Run{Rec: rec}
		params := string(mustMake(t, load.Context{}, "key-removal b").Claims(r)[0].Spec.Params)
		if strings.Contains(params, "expiring") != demands || (len(r.Unexamined()) == 0) != demands {
			t.Errorf("no TTLs in %s: the claim has %s, and %q is not examined", bucket, params, r.Unexamined())
		}
	}
}
