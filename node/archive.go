package node

import (
	"context"
	"encoding/json"
	"fmt"
	"os"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/source"
)

// CheckArchive validates an archive before it is uploaded. It returns the same errors as the node that would build it.
func CheckArchive(ctx context.Context, archive *os.File, in api.Deploy) error {
	format, err := source.Detect(archive, "")
	if err != nil {
		return err
	}
	d := &fsm.Deployment{}
	d.Environment, d.Spec, d.Source.Format = in.Environment, in.Spec.Over(fsm.DefaultSpec()), string(format)
	in.Spec.Env = nil
	if d.Requested, err = json.Marshal(in.Spec); err != nil {
		return fmt.Errorf("encode the spec: %w", err)
	}
	// Only the cluster can decide which credentials a project file may use.
	_, err = sources{approved: func(string, string) bool { return true }}.Inspect(ctx, archive, d)
	return err
}
