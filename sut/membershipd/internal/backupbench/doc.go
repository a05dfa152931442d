// Package backupbench has the benchmark of "membershipd backup" and "membershipd restore". It runs on Linux:
//
//	go test -tags long -run '^$' -bench . -benchtime 1x -timeout 0 ./sut/membershipd/internal/backupbench
//
// The benchmark builds the daemon from source, unless UNIBUS_TEST_DAEMON has the absolute path of a
// binary named membershipd.
package backupbench
