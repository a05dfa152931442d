package faults_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
)

// These faults can be in records that have no traits. A new fault belongs in neither list.
var (
	inCatalogue = strings.Fields(`
		kill stop pause restart wipe power-failure disk-full fsync-error write-error read-error slow-fsync
		lying-fsync slow-read kill-and-wipe isolate cut-links packet-loss latency duplicate-packets corrupt-packets
		reorder-packets limit-bandwidth reset-connections half-open dns-failure partition cut-routes cut-clients
		majority-ring clock-forward clock-back clock-strobe clock-drift limit-cpu oom-kill out-of-descriptors
		out-of-threads drop-inbound drop-outbound`)
	besideCatalogue = strings.Fields(`
		damage crash torn-write wrong-disk cut-gateways cut-leafs edit-stream delete-stream recreate-stream purge
		delete-message move-stream backup-stream restore-stream create-consumer edit-consumer pause-consumer
		delete-consumer step-down add-node peer-remove lame-duck reload upgrade rollout push-account
		drop-publish-ack drop-publish cut-before-ack deliver-twice kill-after-ack cut-app kill-app stop-app
		pause-app`)
)

func TestCatalogueIsFrozen(t *testing.T) {
	var names []string
	for _, d := range faults.Catalogue() {
		names = append(names, d.Name)
	}
	if !slices.Equal(names, inCatalogue) {
		t.Errorf("seeds and stored claims depend on Catalogue, so list a new fault in Definitions:\ngot  %v\nwant %v",
			names, inCatalogue)
	}
}

func TestOldAndNewRecordsAgreeOnTraits(t *testing.T) {
	all := []faults.Fault{step(t, "crash", `{"power_failure": true}`, "n1"), faults.ClockJump(1)("n1"),
		faults.DamageFile(faults.BitFlip(0), faults.MetaSnapshot())("n1"), faults.Noop(faults.Kill()("n1"))}
	for _, name := range slices.Concat(inCatalogue, besideCatalogue) {
		d, ok := faults.Lookup(name)
		if !ok {
			t.Fatalf("the fault %s is gone", name)
		}
		if f, err := d.Make(faults.Call{}); err == nil {
			all = append(all, f)
		}
		if d.New != nil {
			all = append(all, d.New("n1"))
		}
	}
	for _, f := range all {
		kind, traits := history.Event{Name: "wipe[n1]"}.OfFault(faults.Recorded(f)).Fault()
		oldKind, old := history.Event{Name: "clock " + f.Name() + "#2"}.Fault()
		if kind != oldKind || traits != old {
			t.Errorf("%s is recorded as %s with %b, and was %s with %b", f.Name(), kind, traits, oldKind, old)
		}
	}
}
