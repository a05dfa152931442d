// Package backupmodel is a model-based test of the commands backup, restore and move. The daemon does not import it.
//
// The test treats membershipd as a black box. It starts a cluster with "membershipd dev", and a plain nats-server
// cluster to move streams from and to. It then runs rounds. Each round creates a stream, a work queue, two buckets
// and an object store, and runs one command while clients change all five. Some rounds kill the command or a node,
// and then rerun the command. The clients record what they were told (history.go), and the backup files and streams
// that the command leaves must agree with that record (check.go).
//
//	go test -tags long ./sut/membershipd/internal/backupmodel -run TestCommandsUnderLoad -v
//
// These flags follow the package name:
//
//	-seed N          choose the replica counts, the clients' requests and the kill points; random by default
//	-rounds N        run N rounds; 15 rounds combine every command with every fault
//	-daemon FILE     test this binary, such as an earlier release, instead of building one
//	-without A,B     turn client behaviors off, to find out which one a failure needs
//
// A seed does not fix the timing of the processes, so a replay may need several runs to fail again.
package backupmodel
