package reports_test

import (
	"encoding/xml"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/internal/sample"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/reports/verify"
)

var exampleFrom = flag.String("example", "", "draw example.svg from the bundle at this absolute path")

// TestExamplePicture makes a file of the picture at the top of a report.
func TestExamplePicture(t *testing.T) {
	dir := *exampleFrom
	if dir == "" {
		dir = sample.Seal(t, sample.History(7), sample.Evidence("node-kill", sample.Intact()))
		sample.Finish(t, dir)
	}
	v, err := verify.Bundle(dir)
	must(t, err)
	picture := regexp.MustCompile(`(?s)<svg class="overview" width="100%" height="(\d+)".*?</svg>`).
		FindStringSubmatch(sample.Drawn(t, *v.Proof, v.Sealed.History))
	if picture == nil {
		t.Fatal("the report has no overview")
	}
	height, err := strconv.Atoi(picture[1])
	must(t, err)
	rules := regexp.MustCompile(`(?ms)^(:root|@media \(prefers).*?^}|^(svg |\.overview ).*?$`).
		FindAllString(string(render.Stylesheet()), -1)
	file := fmt.Appendf(nil, `<svg xmlns="http://www.w3.org/2000/svg" width="930" height="%d" viewBox="0 0 930 %[1]d">
<style>%s</style>
<rect width="930" height="%[1]d" rx="6" fill="var(--card)"/>
%[3]s
</svg>
`, height+20, strings.Join(rules, "\n"), strings.Replace(picture[0], `width="100%"`, `x="125" y="10" width="780"`, 1))
	must(t, xml.Unmarshal(file, new(struct{})))
	if *exampleFrom != "" {
		must(t, os.WriteFile("example.svg", file, 0o644))
	}
}
