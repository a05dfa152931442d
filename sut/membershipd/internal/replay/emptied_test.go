package replay_test

import (
	"runtime"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

//workaround:test purged-counted
func TestPurgeUpToADeletedMessage(t *testing.T) {
	t.Parallel()
	srv := servertest.Start(t, servertest.Standalone(t.TempDir()))
	nc := servertest.Connect(t, srv)
	ask := func(subject string, bodies ...string) (answer string) {
		for _, body := range bodies {
			m, err := nc.Request(subject, []byte(body), servertest.Patience)
			if err != nil {
				t.Fatal(err)
			}
			answer = string(m.Data)
		}
		return answer
	}
	ask("$JS.API.STREAM.CREATE.S", `{"name":"S"}`)
	if err := newKeeper(srv).Recovered(t.Context(), "$G", "S"); err != nil {
		t.Fatal(err)
	}
	ask("S", "1", "2", "3")
	ask("$JS.API.STREAM.MSG.DELETE.S", `{"seq":2}`, `{"seq":3}`)
	ask("$JS.API.STREAM.PURGE.S", `{"seq":3}`)
	ask("S", "4")
	runtime.GC() // empties the server's cache
	last := ask("$JS.API.STREAM.MSG.GET.S", `{"last_by_subj":"S"}`)
	info := ask("$JS.API.STREAM.INFO.S", "")
	if !strings.Contains(last, `"seq":4`) || !strings.Contains(info, `"messages":1,`) {
		t.Errorf("got %s\nand %s", last, info)
	}

	// The same after evictions, where only the block keeps its old first sequence.
	ask("$JS.API.STREAM.CREATE.K", `{"name":"K","subjects":["a","b"],"max_msgs_per_subject":1}`)
	if err := newKeeper(srv).Recovered(t.Context(), "$G", "K"); err != nil {
		t.Fatal(err)
	}
	ask("a", "1")
	ask("b", "2")
	ask("$JS.API.STREAM.MSG.DELETE.K", `{"seq":2,"no_erase":true}`)
	ask("$JS.API.STREAM.PURGE.K", `{"seq":2}`)
	ask("a", "3", "4")
	if info := ask("$JS.API.STREAM.INFO.K", ""); !strings.Contains(info, `"first_seq":4,`) {
		t.Errorf("got %s", info)
	}
}
