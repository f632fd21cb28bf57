package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
)

type hashesCmd struct{ app *cli.App }

func newHashes(a *cli.App) *cobra.Command {
	h := &hashesCmd{app: a}
	return &cobra.Command{
		Use: "hashes", Short: "Check that all nodes have the same cluster state; exit with code 1 if not", Args: cobra.NoArgs,
		RunE: a.WithClient(h.run),
	}
}

func (h *hashesCmd) run(ctx context.Context, c *client.Client, _ []string) error {
	hashes, err := c.Hashes(ctx)
	if err != nil {
		return err
	}
	if err := h.print(hashes); err != nil {
		return err
	}
	return compareHashes(hashes)
}

// compareHashes returns an error that groups the nodes by state hash, or nil if all hashes are equal.
func compareHashes(h api.Hashes) error {
	if h.Equal {
		return nil
	}
	with := map[string][]string{}
	for _, node := range slices.Sorted(maps.Keys(h.Hashes)) {
		with[h.Hashes[node]] = append(with[h.Hashes[node]], node)
	}
	if len(with) < 2 {
		silent := strings.Join(slices.Sorted(maps.Keys(h.Errors)), ", ")
		return errs.New(errs.Conflict, "some nodes did not report the checksum of their cluster state: %s", silent).WithHint("check the nodes: kontiki status")
	}
	groups := slices.SortedFunc(maps.Values(with), func(a, b []string) int { return cmp.Or(len(b)-len(a), cmp.Compare(a[0], b[0])) })
	texts := make([]string, len(groups))
	for i, nodes := range groups {
		texts[i] = strings.Join(nodes, ", ")
	}
	return errs.New(errs.Conflict, "the nodes' copies of the cluster state differ at log index %d: %s", h.Index, strings.Join(texts, " versus ")).
		WithHint("check the cluster's alerts: kontiki status")
}

func (h *hashesCmd) print(hashes api.Hashes) error {
	if h.app.JSON {
		return h.app.PrintJSON(hashes)
	}
	var rows [][]string
	for _, node := range slices.Sorted(maps.Keys(hashes.Hashes)) {
		rows = append(rows, []string{node, fmt.Sprint(hashes.Index), hashes.Hashes[node]})
	}
	for _, node := range slices.Sorted(maps.Keys(hashes.Errors)) {
		rows = append(rows, []string{node, fmt.Sprint(hashes.Index), hashes.Errors[node]})
	}
	return h.app.Table([]string{"node", "index", "hash"}, rows)
}
