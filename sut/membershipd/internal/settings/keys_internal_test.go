package settings

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"golang.org/x/mod/semver"
)

// TestEveryKeyOfTheServerHasARule fails when a new nats-server has a setting that nobody has judged.
func TestEveryKeyOfTheServerHasARule(t *testing.T) {
	dir, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/nats-io/nats-server/v2").Output()
	if err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "server", "opts.go"))
	if err != nil {
		t.Fatal(err)
	}
	limits := jetStream["limits"].block
	for function, blocks := range map[string][]keys{
		"processConfigFileLine": {topLevel}, "parseCluster": {cluster}, "parseJetStream": {jetStream},
		"parseJetStreamLimits": {limits}, "parseJetStreamLimitsBatch": {limits["batch"].block},
		"parseWebsocket": {websocket}, "parseAuthorization": {topLevel["authorization"].block},
		"parseTLS": {topLevel["tls"].block, cluster["tls"].block, websocket["tls"].block},
	} {
		body := regexp.MustCompile(`(?s)\nfunc [^\n]*\b` + function + `\(.*?(\n\t+)switch strings.ToLower\(m?k\)(.*?)\n}`).
			FindSubmatch(source)
		cases := regexp.MustCompile(string(body[1])+`case "(.*)":`).FindAllSubmatch(body[2], -1)
		for _, k := range blocks {
			count := 0
			for _, c := range cases {
				spellings := strings.Split(string(c[1]), `", "`)
				want, _ := k.find(spellings[0])
				for _, key := range spellings {
					if name, _ := k.find(key); name == "" || name != want {
						t.Errorf("%s: %s is no spelling of %q", function, key, want)
					}
					count++
				}
			}
			known := slices.DeleteFunc(k.spellings(), func(key string) bool {
				_, r := k.find(key)
				return semver.Compare(r.since, "v"+server.VERSION) > 0
			})
			if have := len(known); have != count {
				t.Errorf("%s has %d keys, the table %d", function, count, have)
			}
		}
	}
}
