package manual

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/spf13/cobra"
)

// The tests of this name in cmd/chaos and cmd/membershipd check the calls of those programs.
func TestManual(t *testing.T) {
	repo := os.DirFS("../../..")
	pages, err := Read(repo)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(checkLinks(repo, pages), checkMake(repo, pages)); err != nil {
		t.Error(err)
	}
	const index = "docs/README.md"
	// The two stubs exist only because the systemd units of earlier releases link to them.
	listed := map[string]bool{index: true, "sut/deploy/cluster/README.md": true, "sut/deploy/cluster/BACKUP.md": true}
	for _, m := range link.FindAllStringSubmatch(pages[index], -1) {
		listed[path.Join(path.Dir(index), m[1])] = true
	}
	for page := range pages {
		if !listed[page] {
			t.Errorf("%s has no link to %s", index, page)
		}
	}
}

func TestManualWithMistakes(t *testing.T) {
	for _, c := range []struct{ page, right, wrong, want string }{
		{"`chaos %s`", "COMMAND --help", "rnu", "unknown command rnu"},
		{"`chaos user %s alice`", "add", "ad", "unknown command ad"},
		{"`chaos run\n%s=7`", "--seed", "--sed", "unknown flag --sed"},
		{"`chaos user add [%s]`", "--json", "--seed", "unknown flag --seed"},
		{"`go run ./cmd/chaos run %s -1`", "-s", "-x", "unknown flag -x"},
		{"`cat f \\| chaos %s \\| jq -r`", "run", "rnu", "unknown command rnu"},
		{"```\nA=1 sudo bin/chaos run 'a --b' \\\n  %s # --c\n```", "--json", "--jsn", "unknown flag --jsn"},
		{"```\n$ chaos run; chaos %s\nchaos says\n```", "run", "rnu", "unknown command rnu"},
		{"```%s\nchaos says\n```", "text", "sh", "unknown command says"},
		{"`make %s`", "chaos", "haos", "unknown target haos"},
		{"`make chaos %s=7`", "SEED", "OLD", "unknown variable OLD"},
		{"[a](%s)", "sut/", "gone", "file does not exist"},
		{"[a](sut/A.md#%s)", "the-gate", "gate", "unknown heading #gate"},
		{"[a](sut/A.md#%s)", "the-gate-1", "comment", "unknown heading #comment"},
		{"[a](docs/ci.md#%s)", "shards", "shard", "unknown heading #shard"},
		{"# Top\n[a](#%s)", "top", "the-gate", "unknown heading #the-gate"},
	} {
		if err := checkPage(fmt.Sprintf(c.page, c.right)); err != nil {
			t.Errorf("%q with %s: %v", c.page, c.right, err)
		}
		if err := checkPage(fmt.Sprintf(c.page, c.wrong)); err == nil || !strings.HasSuffix(err.Error(), c.want) {
			t.Errorf("%q with %s: got %v, want %s", c.page, c.wrong, err, c.want)
		}
	}
}

// checkPage runs all checks on the README of a small repository.
func checkPage(page string) error {
	root, run := &cobra.Command{Use: "chaos"}, &cobra.Command{Use: "run"}
	user := &cobra.Command{Use: "user", Args: cobra.NoArgs}
	root.AddCommand(run, user)
	user.AddCommand(&cobra.Command{Use: "add"})
	root.PersistentFlags().Bool("json", false, "")
	run.Flags().IntP("seed", "s", 0, "")
	repo := fstest.MapFS{
		"README.md":  {Data: []byte(page)},
		"sut/A.md":   {Data: []byte("# The `gate`\n```\n# comment\n```\n## The gate\n[up](../README.md)")},
		"docs/ci.md": {Data: []byte("## Shards")},
		"Makefile":   {Data: []byte("# $(OLD)\nchaos:\ninclude more.mk\n")},
		"more.mk":    {Data: []byte("FLAGS = $(SEED)\n")},
	}
	pages, err := Read(repo)
	return errors.Join(err, pages.CheckCommands(root), checkMake(repo, pages), checkLinks(repo, pages))
}

// checkMake requires a rule for each target, and a use of each variable.
func checkMake(repo fs.FS, pages Pages) error {
	makefile, err := Makefile(repo)
	if err != nil {
		return err
	}
	return pages.checkCalls("make", func(args []string) error {
		for _, arg := range args {
			if variable, _, ok := strings.Cut(arg, "="); ok && !strings.Contains(makefile, "$("+variable+")") {
				return fmt.Errorf("%w variable %s", errUnknown, variable)
			}
			if word.MatchString(arg) && !regexp.MustCompile(`(?m)^([\w-]+ )*`+arg+`( [\w-]+)*:`).MatchString(makefile) {
				return fmt.Errorf("%w target %s", errUnknown, arg)
			}
		}
		return nil
	})
}

var (
	link    = regexp.MustCompile(`\]\(([^):#]*)(?:#([^)]+))?\)`)
	heading = regexp.MustCompile(`(?m)^#+ (.*)`)
	noSlug  = regexp.MustCompile(`[^\pL\d _-]`)
)

// checkLinks requires a file and a heading for each link within the repository.
func checkLinks(repo fs.FS, pages Pages) error {
	var errs []error
	for name, page := range pages {
		for _, m := range link.FindAllStringSubmatch(block.ReplaceAllString(page, ""), -1) {
			target := name
			if m[1] != "" {
				target = path.Join(path.Dir(name), m[1])
			}
			if _, err := fs.Stat(repo, target); err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", name, err))
			} else if m[2] != "" && anchors(pages[target])[m[2]] == 0 {
				errs = append(errs, fmt.Errorf("%s: link to %s: %w heading #%s", name, target, errUnknown, m[2]))
			}
		}
	}
	return errors.Join(errs...)
}

// anchors counts those that GitHub makes of the headings. It numbers a heading that is repeated.
func anchors(page string) map[string]int {
	all := map[string]int{}
	for _, m := range heading.FindAllStringSubmatch(block.ReplaceAllString(page, ""), -1) {
		slug := strings.ReplaceAll(noSlug.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-")
		if n := all[slug]; n > 0 {
			all[fmt.Sprint(slug, "-", n)]++
		}
		all[slug]++
	}
	return all
}
