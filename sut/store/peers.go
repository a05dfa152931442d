package store

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
)

const (
	metaGroup = "_meta_"    // the Raft group that manages all streams
	peersFile = "peers.idx" // in its directory: its members
	peerChars = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	peerLen   = 8
)

// Peers returns the [PeerID] of each member of the cluster that a store belongs to. size is the number
// of members. It is larger than the list while the cluster forms for the first time. The store of a
// server without a cluster has none.
func Peers(root string) (all []string, size int, err error) {
	meta, ok := Find(root, metaGroup, true)
	if !ok {
		return nil, 0, nil
	}
	b, err := readFile(filepath.Join(meta.Dir, peersFile), maxMetaFile)
	if err != nil {
		return nil, 0, fmt.Errorf("read the members of the cluster: %w", err)
	}
	ids, _, ok := splitMembers(b)
	if !ok {
		return nil, 0, errors.New("read the members of the cluster: " + peersFile + " is too short")
	}
	for _, id := range ids {
		all = append(all, string(id))
	}
	return all, int(binary.LittleEndian.Uint32(b)), nil
}

// PeerID returns the name in Raft of the server with that name.
func PeerID(server string) string {
	sum := sha256.Sum256([]byte(server))
	id := make([]byte, peerLen)
	for i := range id {
		id[i] = peerChars[int(sum[i])%len(peerChars)]
	}
	return string(id)
}
