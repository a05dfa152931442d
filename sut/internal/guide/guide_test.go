package guide_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/internal/guide"
)

func TestFollowNoticesAWrongPage(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("bash is not installed")
	}
	sh := func(commands string) string { return "```sh\n" + commands + "\n```\n" }
	text := func(output string) string { return "```text\n" + output + "\n```\n" }
	for _, c := range []struct{ page, wantErr string }{
		{sh("A=added") + sh(`echo "10:00:01 $A (revision 7)"`) + text("23:59:59 added (revision 2)"), ""},
		{sh("echo added") + sh("echo refused") + text("added"), `does not print "added\n"`},
		{sh("true") + sh("false | true\necho late"), "in this block:\nfalse"},
		{sh("exit 0") + sh("false"), "exited before the end"},
		{"  " + sh("false"), "indented"},
		{text("added"), "no commands"},
	} {
		_, err := guide.Page(c.page).Follow(t.Context(), t.TempDir(), []string{})
		if (err == nil) != (c.wantErr == "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("got the error %v, want %q, for:\n%s", err, c.wantErr, c.page)
		}
	}
}

func TestReplaceNeedsEveryOldString(t *testing.T) {
	if _, err := guide.Page("192.0.2.1").Replace("192.0.2.1", "127.0.0.2", "192.0.2.2", "127.0.0.3"); err == nil {
		t.Error("a string that the page lacks was accepted")
	}
}
