package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/membershipd"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// seeded is the --json output for a user in a seed file.
type seeded struct {
	SeedFile string `json:"seed_file"`
	Changed  bool   `json:"changed"`
	control.UserAddRequest
}

// addToSeed writes a first administrator to the file that a new cluster imports. It uses no
// network.
func (t *target) addToSeed(c *cobra.Command, path string, req control.UserAddRequest) error {
	if path == "" {
		return fmt.Errorf("--seed-file is required with --store %s: pass the same file to \"membershipd serve "+
			"--seed-file\" on every node", storeSeed)
	}
	changed, err := membershipd.AddToSeedFile(path, req.Name, req.Key, req.Role)
	if err != nil {
		return failed(err)
	}
	line := fmt.Sprintf("user %s is in %s: pass this file to \"membershipd serve --seed-file\" on every node", req.Name,
		path)
	if !changed {
		line = fmt.Sprintf("nothing to do: user %s is already in %s", req.Name, path)
	}
	return t.print(c, seeded{SeedFile: path, Changed: changed, UserAddRequest: req}, line)
}
