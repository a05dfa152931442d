package leadership

import (
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestOnlyRealMovesCount(t *testing.T) {
	c := newCluster(t)
	campaignOf := func(o *Owner, node server.RaftNode) uint64 {
		_ = o.Campaign(node, StrayVoter) // it fails on a leader
		servertest.WaitUntil(t, "the campaign has begun, or will not", func() bool {
			_, watched := o.candidates.Load(node)
			return !watched
		})
		return o.MoveCounts()[StrayVoter]
	}
	o, m := c.find("c", follows)
	c.must(o.Hold(m, Fence))
	if o.StepDown(m.Node, Fence); o.MoveCounts()[Fence] > 0 || campaignOf(o, m.Node) > 0 {
		t.Errorf("a follower that is held has moved leaders: %v", o.MoveCounts())
	}
	o.Release(m, Fence)
	servertest.WaitUntil(t, "a campaign comes before the leader's heartbeat", func() bool {
		o, m = c.find("c", follows)
		return campaignOf(o, m.Node) == 1
	})

	o, m = c.find("", leads)
	if !o.StepDown(m.Node, DamagedBlock) || o.MoveCounts()[DamagedBlock] != 1 {
		t.Errorf("after the step-down of a leader: %v", o.MoveCounts())
	}
	o, _ = c.find("", leads)
	o.RecordShutdown(LameDuck)
	o.RecordShutdown(Shutdown)
	if moves := o.MoveCounts(); moves[LameDuck] == 0 || moves[Shutdown] > 0 {
		t.Errorf("a stop does not count once: %v", moves)
	}
}

func TestAThousandMovesShareALine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		o := New(&server.Server{}, slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})))
		for i := range 999 {
			o.RecordAPIStepDown(seam.Asset{Account: "A", Stream: "S", Consumer: &server.ConsumerConfig{},
				ConsumerName: fmt.Sprint(i)}, AuditStuck)
		}
		o.RecordAPIStepDown(seam.Asset{Account: "A", Stream: "S"}, AuditStuck)
		await.Sleep(t.Context(), batchWindow)
		synctest.Wait()
		first, rest, _ := strings.Cut(log.String(), "\n")
		if !strings.Contains(first, `level=WARN msg="this node moves leaders" reason=audit-stuck action=request`) ||
			!strings.Contains(first, `groups=1000 what="stream A/S, consumer A/S/0, `) {
			t.Errorf("the first line is %s", first)
		}
		if strings.Count(rest, "level=DEBUG") != strings.Count(rest, "\n") || strings.Count(rest, " A/S/") != 980 {
			t.Errorf("the other groups are not all at the level DEBUG:\n%s", rest)
		}
	})
}

func TestTheArchitectureListsTheReasons(t *testing.T) {
	page, err := os.ReadFile("../../../../ARCHITECTURE.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "| withholds | ends when |\n|---|---|---|---|---|\n")
	table, _, _ = strings.Cut(table, "\n\n")
	rows := strings.Split(strings.TrimSuffix(table, "\n"), "\n") // the table may end the page
	if len(rows) != len(reasonTable) {
		t.Fatalf("ARCHITECTURE.md lists %d reasons, want %d", len(rows), len(reasonTable))
	}
	for why, r := range reasonTable {
		var withheld []string
		for _, e := range r.withholds {
			withheld = append(withheld, string(e))
		}
		moves := "no"
		if _, counted := (*Owner)(nil).MoveCounts()[Reason(why)]; counted {
			moves = "yes"
		}
		want := fmt.Sprintf("| `%s` | %s | %s | %s |", r.name, r.why, moves, strings.Join(withheld, ", "))
		if endsWhen, ok := strings.CutPrefix(rows[why], want); !ok || strings.Trim(endsWhen, " |") == "" {
			t.Errorf("ARCHITECTURE.md has the row\n%s\nwant this, followed by what ends the reason:\n%s", rows[why], want)
		}
	}
}
