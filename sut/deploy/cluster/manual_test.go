//go:build long

package cluster_test

import (
	"os"
	"strings"
	"testing"
)

// TestUnitsLinkToTheInstalledManual checks the units as the packages install them, and as the script does.
func TestUnitsLinkToTheInstalledManual(t *testing.T) {
	t.Parallel()
	s := installed(t)
	s.write(s.at(0, "opt/unibus/REPAIRS.md"), "a page of an earlier release", 0o644)
	s.mustDeploy("config", "n1")
	for unit, page := range map[string]string{
		"membershipd.service": "troubleshoot.md", "membershipd-backup.service": "backup.md",
	} {
		if !strings.Contains(s.read(unit), "\nDocumentation=file:///usr/share/doc/membershipd/docs/"+page+"\n") {
			t.Errorf("%s does not link to %s of the package", unit, page)
		}
		path := "opt/unibus/docs/" + page
		if !strings.Contains(s.read(s.at(0, "etc/systemd/system/"+unit)), "\nDocumentation=file:///"+path+"\n") {
			t.Errorf("the installed %s does not link to /%s", unit, path)
		}
		if info, err := os.Stat(s.at(0, path)); err != nil || info.Mode().Perm()&0o044 != 0o044 {
			t.Errorf("/%s is not readable by all users: %v, %v", path, info, err)
		}
	}
	if s.has(0, "opt/unibus/REPAIRS.md") {
		t.Error("a page of an earlier release is still installed")
	}
}
