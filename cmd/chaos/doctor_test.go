package main

import (
	"strings"
	"testing"
)

func TestDoctorAnswersFirstAndNamesEachLackOnce(t *testing.T) {
	const noFUSE = "FUSE cannot be used here; to allow it: sudo chmod a+rw /dev/fuse"
	works := ability{finding: finding{OK: true}}
	x := examination{
		backend: "docker",
		machine: []finding{line("processors", false, "1"), line("Go toolchain", true, "/usr/bin/go")},
		faults:  []ability{works, {name: "crash", lack: noFUSE}, {name: "disk-full", lack: noFUSE}},
		scenarios: []ability{works, {name: "threads", lack: "no cgroups"}, {name: "disk-eio", lack: noFUSE},
			{name: "torn-writes", lack: noFUSE, onProcesses: true}},
	}
	const want = `This machine can run 2 of 4 scenarios and 1 of 3 faults. The default backend is
docker.

ok  Go toolchain: /usr/bin/go
NO  processors: 1

NO  FUSE cannot be used here; to allow it:
      sudo chmod a+rw /dev/fuse
    faults not run: crash, disk-full
    scenarios not run: disk-eio
    scenarios run on child processes instead: torn-writes

NO  no cgroups
    scenarios not run: threads

'chaos doctor --all' lists each fault and scenario.
`
	var got strings.Builder
	if err := x.printSummary(&got); err != nil || got.String() != want {
		t.Errorf("got %v and:\n%s", err, &got)
	}
}

func TestDoctorSaysWhenTheEngineLimitsTheRun(t *testing.T) {
	const size = "2 CPUs and 2.0 GiB of memory"
	if got := engineSize(size, 4, 16).Note; !strings.Contains(got, "up to 4") || !strings.Contains(got, "larger engine") {
		t.Errorf("a small engine: %s", got)
	}
	if got := engineSize(size, 4, 4).Note; strings.Contains(got, "larger engine") {
		t.Errorf("an engine as large as its host: %s", got)
	}
}
