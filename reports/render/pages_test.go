//go:build long

package render_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/sample"
	"github.com/unibus/unibus/reports/outdir"
)

const phone, desktop = 390, 1280

// writePages writes a run of three scenarios. Every list of the one named long is long.
func writePages(t *testing.T) string {
	out := t.ArtifactDir()
	write := func(h *history.History, ev reports.Evidence) {
		sample.SealIn(t, filepath.Join(out, ev.Scenario), h, ev)
		sample.Finish(t, filepath.Join(out, ev.Scenario))
	}
	write(shopHistory(), sample.Evidence("shop", sample.Intact(), audit("app-claim")))
	write(sample.SmallHistory(), sample.Evidence("cold-start", sample.Intact()))
	h, ev := sample.SmallHistory(), sample.Evidence("long")
	for i := range 100 {
		good, bad := sample.Intact(), tooSlow()
		good.ID, bad.ID = fmt.Sprint("good-", i), fmt.Sprint("bad-", i)
		ev.Claims = append(ev.Claims, good, bad)
		ev.NotExamined = append(ev.NotExamined, fmt.Sprint(strings.Repeat("W", 50), i))
		h.Events = append(h.Events, history.Event{At: second, Kind: "fault", Name: fmt.Sprint("kill#", i)})
	}
	write(h, ev)
	must(t, outdir.WriteIndex(out, reports.RunInfo{ID: "r"}))
	return out
}

func TestPagesInChromium(t *testing.T) {
	b, out := startBrowser(t), writePages(t)

	t.Run("a report begins with the application", func(t *testing.T) {
		b.open(t, out+"/shop/report.html", desktop)
		b.want(t, `$("h2").innerText`, "Your application")
		b.want(t, `$(".diagnosis dl").getBoundingClientRect().bottom < innerHeight`, "true")
		b.want(t, `$$(".app .ttl title").map(e => e.textContent)`, "shop-1,shop-2")
		b.want(t, `$$(".barlab", $(".app")).map(e => e.textContent)`, "n2,no connection,n1")
		b.want(t, `Math.round($(".app .log-alarm rect").getBoundingClientRect().x -
			$(".failure line").getBoundingClientRect().x)`, "0")
		b.eval(t, `new Promise(opened => {
			new MutationObserver(opened).observe($("#traffic"), {childList: true});
			$(".app .log-alarm").dispatchEvent(new MouseEvent("click", {bubbles: true}));
		})`)
		b.want(t, `$("#traffic tr").innerText`, "+29.000s\tshop-1\torder 7: timeout <img src=x>")
		b.want(t, `location.hash`, "#t=29.000")
	})

	t.Run("faults and gaps are on the first screen", func(t *testing.T) {
		dir := sample.Seal(t, sample.History(7), sample.Evidence("node-kill", sample.Intact()))
		sample.Finish(t, dir)
		for _, width := range []int{phone, desktop} {
			b.open(t, dir+"/report.html", width)
			for _, labels := range []string{"text.o-kill", "text.o-gap"} {
				b.want(t, `$$("`+labels+`").map(e => e.getBoundingClientRect()).filter(r =>
					r.height > 10 && r.left > 0 && r.right < innerWidth && r.bottom < innerHeight).length`, "5")
			}
		}
	})

	t.Run("the index filters and searches", func(t *testing.T) {
		const shown = `$$(".scenario a").filter(e => e.checkVisibility()).map(e => e.innerText)`
		b.open(t, out+"/index.html#verdict=pass", desktop)
		b.want(t, shown, "cold-start")
		b.want(t, `$$(".group h3").filter(e => e.checkVisibility()).map(e => e.innerText)`, "Core scenarios")
		b.eval(t, `$("[value=fail]").click(), $("#search").focus()`)
		b.want(t, shown, "shop,long")
		b.call(t, "Input.insertText", params{"text": "INVOICE order"})
		b.want(t, shown, "shop")
		b.want(t, `location.hash`, "#verdict=fail&q=INVOICE+order")
		b.eval(t, `$("[value=pass]").click()`)
		b.want(t, `$("#found").innerText`, "No scenario matches.")
	})

	t.Run("pages fit a phone", func(t *testing.T) {
		for _, page := range []string{"shop/report.html", "index.html", "long/report.html"} {
			b.open(t, out+"/"+page, phone)
			b.want(t, `Math.max(document.body.scrollHeight, 7000)`, "7000")
			b.eval(t, `$$("details").forEach(e => e.open = true)`)
			b.want(t, `document.documentElement.scrollWidth <= innerWidth`, "true")
		}
		b.want(t, `$$(".claim").filter(e => e.checkVisibility()).length`, "200")
	})
}
