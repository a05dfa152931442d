package compose

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestComposeInACommandMeansTheCopy(t *testing.T) {
	bin := t.TempDir()
	t.Setenv("TMPDIR", bin)
	t.Setenv("PATH", bin)
	if err := writeScript(filepath.Join(bin, "docker"), "#!/bin/sh\nIFS=,; printf %s \"$*\""); err != nil {
		t.Fatal(err)
	}
	dir, environ, err := (&stack{Project: &Project{composeCmd: []string{"docker", "compose"}}, name: "copy"}).WrapCompose()
	if err != nil {
		t.Fatal(err)
	}
	ofCopy := "compose,--project-name,copy,--file," + dir + "/compose.yaml"
	for line, want := range map[string]string{
		`docker-compose exec db psql -p 1 -f 'a b' ''`:            "COPY,exec,db,psql,-p,1,-f,a b,",
		`docker compose -p own -f a -f b logs -f`:                 "COPY,logs,-f",
		`docker-compose -pown --file=a --project-name=own ps`:     "COPY,ps",
		`docker-compose --profile x --dry-run -p own down`:        "COPY,--profile,x,--dry-run,down",
		`docker -D -l warn compose --project-directory . ps`:      "COPY,ps",
		`COMPOSE_PROJECT_NAME=own /bin/sh -c 'docker compose ps'`: "COPY,ps",
		`docker -l warn exec compose ps`:                          "-l,warn,exec,compose,ps",
		`printf $COMPOSE_PROJECT_NAME`:                            "copy",
	} {
		cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", line)
		cmd.Env = append([]string{"PATH=" + dir + string(os.PathListSeparator) + bin}, environ...)
		out, err := cmd.CombinedOutput()
		if got := strings.Replace(string(out), ofCopy, "COPY", 1); err != nil || got != want {
			t.Errorf("%s: got %s, want %s: %v", line, got, want, err)
		}
	}
}
