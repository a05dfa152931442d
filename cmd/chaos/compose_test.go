//go:build long

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/docker"
)

// TestComposeProject finds a row that the example writes twice. A user's database runs meanwhile, with the
// names and the bind mount that the project asks for.
func TestComposeProject(t *testing.T) {
	if installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb"); testing.Short() || installed == nil ||
		docker.Available(t.Context()) != nil {
		t.Skip("needs Docker, Compose and Debian's package postgresql")
	}
	t.Parallel()
	dir := t.TempDir()
	example, _ := filepath.Abs("../../scenarios/experiment/examples/compose")
	env := append(os.Environ(), "EXAMPLE="+example, "SHOP_BUG=row-twice", "SHOP_PASSWORD=example",
		"OWN="+filepath.Base(filepath.Dir(dir)))
	sh := func(script string) string {
		t.Helper()
		r := executeWithin(t, runBound, dir, "sh", env, "-ec", script)
		if r.code != 0 {
			t.Fatalf("%s: exit %d: %s%s", script, r.code, r.out, r.err)
		}
		return r.out
	}
	t.Cleanup(func() { sh(`docker rm -f $OWN; docker volume rm -f $OWN`) })
	sh(`cp "$EXAMPLE/Dockerfile" "$EXAMPLE/compose.yaml" .; "$EXAMPLE/build.sh" "$PWD"
mkdir -m 777 files; echo mine | tee files/note >single; chmod 666 files/note single
docker run -d --name $OWN --network none -v $OWN:/var/lib/postgresql/data -v "$PWD/files:/files" unibus-chaos/postgres
until docker exec $OWN psql -h 127.0.0.1 -c "create table orders as select 'mine' as id"; do sleep 1; done
cat >compose.override.yaml <<END
services: {db: {container_name: $OWN, volumes: [./files:/files, ./single:/single]}}
volumes: {db: {name: $OWN}}
END
cat >chaos.yaml <<'END'
cluster: {size: 1}
compose: .
setup:
  - {http: POST http://api:8080/login, body: '{"password": "${SHOP_PASSWORD}"}', save: {TOKEN: field token}}
  - {in: db, run: 'echo "Bearer ${TOKEN}"', save: {LOGIN: output}}
drive: {http: POST http://localhost:8080/orders, body: '{"id": "${ID}"}', headers: {Authorization: "${LOGIN}"}}
verify:
  - {in: db, run: psql -Atc 'select id from orders'}
  - {in: db, expect: exit-0, run: 'set -e; for f in /files/note /single; do test -s $f; echo test >$f; done'}
  - {expect: exit-0, run: ': ${PORT_API_8080}; docker-compose -p $OWN exec -T db psql -c "select id from orders"'}
aim: false
faults: [{fault: deliver-twice, target: worker}]
END`)
	r := executeWithin(t, runBound, dir, binary(t), env, "run", "chaos.yaml", "--backend", "process")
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
