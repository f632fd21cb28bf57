package build

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
	"kontiki/internal/source"
)

// CheckArchive validates an archive before it is uploaded. It returns the same errors as the node that would build it
// for a project with the given live shape.
func CheckArchive(ctx context.Context, archive *os.File, in api.Deploy, live fsm.Shape) error {
	format, err := source.Detect(archive, "")
	if err != nil {
		return err
	}
	d := &fsm.Deployment{}
	d.Environment, d.Spec, d.Source.Format = in.Environment, in.Spec.WithDefaults(), string(format)
	variables := in.Spec.Env
	in.Spec.Env = nil
	if d.Requested, err = json.Marshal(in.Spec); err != nil {
		return fmt.Errorf("failed to encode the spec: %w", err)
	}
	// Only the cluster can decide which credentials a project file may use.
	s := Sources{live: live, approved: func(string, string) bool { return true }}
	found, err := s.Inspect(ctx, archive, d)
	if err != nil || found.Declare == nil || found.Notes != nil { // only a detected stack has notes
		return err
	}
	survey, err := source.SurveyArchive(ctx, archive, format, source.DefaultLimits)
	if err != nil {
		return err
	}
	all := map[string]string{}
	maps.Copy(all, found.Env)
	maps.Copy(all, variables)
	return application{s, archive, survey, d, *cmp.Or(found.Spec, &d.Spec)}.check(ctx, all)
}

// CheckHead rejects an upload that does not start like an archive in a format that every node can read at the given
// cluster level.
func CheckHead(head []byte, contentType string, level fsm.Level) error {
	format, err := source.DetectHead(head, contentType)
	if err == nil && !level.Has(feature.MoreArchives) && (format == source.TarXz || format == source.TarBzip2) {
		return fsm.UpgradePending(fsm.Level(feature.MoreArchives), level, nil).WithHint("use tar.gz until all nodes are upgraded: older versions cannot read %s", format)
	}
	return err
}
