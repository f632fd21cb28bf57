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

// CheckArchive refuses an archive that the node which builds it would refuse for what is in it, in the same words: before it is sent.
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
	// Which credentials a project file may name is the cluster's to say.
	_, err = sources{approved: func(string, string) bool { return true }}.Inspect(ctx, archive, d)
	return err
}
