//go:build long

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/unibus/unibus/docker"
)

// A composeGuide holds the commands of the Compose walkthrough in docs/test-your-app.md.
type composeGuide struct {
	copyExample, generate, addWork, runPassing, runFailing string

	generateOutput string // what the page says that generate prints
}

func readComposeGuide(t *testing.T) composeGuide {
	t.Helper()
	page, err := os.ReadFile("../../docs/test-your-app.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Test a Compose project\n")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := map[string][]string{}
	for _, m := range regexp.MustCompile("(?s)```(\\w+)\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks[m[1]] = append(blocks[m[1]], m[2])
	}
	commands, outputs := blocks["sh"], blocks["text"]
	if len(commands) != 5 || len(outputs) == 0 {
		t.Fatalf("the guide has %d blocks of commands and %d of output, want 5 and some", len(commands), len(outputs))
	}
	return composeGuide{
		copyExample: commands[0], generate: commands[1], addWork: commands[2], runPassing: commands[3],
		runFailing: commands[4], generateOutput: outputs[0],
	}
}

// TestComposeProject follows docs/test-your-app.md, and finds the row that the example writes twice. To need only one
// slow run, it makes the guide's passing run a dry run, and extends the failing run to cover a login and isolation: a
// user's database runs meanwhile, with the names and the bind mount that the project asks for.
func TestComposeProject(t *testing.T) {
	guide := readComposeGuide(t)
	if installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb"); testing.Short() || installed == nil ||
		docker.Available(t.Context()) != nil {
		t.Skip("needs Docker, Compose and Debian's package postgresql")
	}
	t.Parallel()
	temp := t.TempDir()
	dir := "../.."
	env := append(os.Environ(), "SHOP_PASSWORD=example", "OWN="+filepath.Base(filepath.Dir(temp)),
		"PATH="+filepath.Dir(binary(t))+string(filepath.ListSeparator)+os.Getenv("PATH"))
	sh := func(script string) string {
		t.Helper()
		r := executeWithin(t, runBound, dir, "sh", env, "-ec", script)
		if r.code != 0 {
			t.Fatalf("%s: exit %d: %s%s", script, r.code, r.out, r.err)
		}
		return r.out
	}
	// The guide changes to a new temporary folder, in which all further commands run.
	printed := strings.Split(strings.TrimSpace(sh("export TMPDIR='"+temp+"'\n"+guide.copyExample+"pwd")), "\n")
	dir = printed[len(printed)-1]
	if got := sh(guide.generate); got != guide.generateOutput {
		t.Errorf("%sprints:\n%s\nThe guide shows:\n%s", guide.generate, got, guide.generateOutput)
	}
	sh(guide.addWork + strings.TrimSpace(guide.runPassing) + " --dry-run")

	t.Cleanup(func() { sh(`docker rm -f $OWN; docker volume rm -f $OWN`) })
	sh(`mkdir -m 777 files; echo mine | tee files/note >single; chmod 666 files/note single
docker run -d --name $OWN --network none -v $OWN:/var/lib/postgresql/data -v "$PWD/files:/files" unibus-chaos/postgres
until docker exec $OWN psql -h 127.0.0.1 -c "create table orders as select 'mine' as id"; do sleep 1; done
cat >compose.override.yaml <<END
services: {db: {container_name: $OWN, volumes: [./files:/files, ./single:/single]}}
volumes: {db: {name: $OWN}}
END
# Keep the guide's driver and verify command, but log in, use the published port, and inject only one fault.
sed -i -e '/^load:/,/^$/d' -e '/^faults:/,/^$/d' -e 's|^verify: |verify:\n  - |' \
  -e '/^drive:/s|http: POST http://api:|headers: {Authorization: "${LOGIN}"}, http: POST http://localhost:|' chaos.yaml
cat >>chaos.yaml <<'END'
  - {in: db, expect: exit-0, run: 'set -e; for f in /files/note /single; do test -s $f; echo test >$f; done'}
  - {expect: exit-0, run: ': ${PORT_API_8080}; docker-compose -p $OWN exec -T db psql -c "select id from orders"'}
setup:
  - {http: POST http://api:8080/login, body: '{"password": "${SHOP_PASSWORD}"}', save: {TOKEN: field token}}
  - {in: db, run: 'echo "Bearer ${TOKEN}"', save: {LOGIN: output}}
aim: false
faults: [{fault: deliver-twice, target: worker}]
END`)
	// With exec, a timeout ends chaos itself and not only the shell.
	r := executeWithin(t, runBound, dir, "sh", env, "-ec", "exec env "+strings.TrimSpace(guide.runFailing)+" --claims")
	for _, want := range []string{"effect-repeated", "is there 2 times", "fault: deliver-twice", "PASS app-effects-2",
		"PASS app-effects-3"} {
		if r.code != exitFail || !strings.Contains(strings.Join(strings.Fields(r.out), " "), want) {
			t.Fatalf("exit %d, want %q:\n%s%s", r.code, want, r.out, r.err)
		}
	}
	sh(`grep -E 'issued the token ?\[hidden:[A-Z]+]$' proofs/chaos/logs/application-api.log`)
	if got := sh(`docker exec $OWN psql -Atc 'table orders'; cat files/note single`); got != "mine\nmine\nmine\n" {
		t.Errorf("the user's data is now %q", got)
	}
}
