package calls

import "testing"

func TestAVerdictReachesOnlyItsOwnRequest(t *testing.T) {
	var f readForwarder
	for range 100 { // the pool does not always return the waiter that was just put back
		late := f.verdicts.expect()
		lateID := late.id
		f.receive(readMessage(verbAnswered, lateID))
		f.verdicts.forget(late)

		w := f.verdicts.expect()
		f.receive(readMessage(verbAnswered, lateID))
		f.receive(readMessage(verbDelegated, w.id, "no index"))
		f.receive(readMessage(verbDelegated, w.id, "42"))
		f.receive(readMessage(verbDeclined, w.id))
		if got, want := <-w.arrived, (readVerdict{verb: verbDelegated, commit: 42}); got != want {
			t.Fatalf("got the verdict %+v, want %+v", got, want)
		}
		f.verdicts.forget(w)
	}
}
