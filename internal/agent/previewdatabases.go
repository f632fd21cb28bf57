package agent

import (
	"context"
	"fmt"
	"maps"

	"kontiki/fsm"
	"kontiki/internal/database/attach"
)

// withPreviewDatabases runs the builder's last phase. For a preview, it generates the passwords of the preview's own databases,
// lets the build use their URLs, and adds them to the report.
func (st *step) withPreviewDatabases(ctx context.Context, work func(context.Context) (fsm.StepReport, error)) (fsm.StepReport, error) {
	databases := st.a.cfg.Replica.State().PreviewDatabases(st.d)
	if len(databases) == 0 {
		return work(ctx)
	}
	d, credentials := *st.d, fsm.DatabaseCredentials{}
	d.Spec.Env, d.Connections = maps.Collect(maps.All(d.Spec.Env)), maps.Collect(maps.All(d.Connections))
	for _, w := range databases {
		definition, err := attach.Copy(w)
		if err != nil {
			return fsm.StepReport{}, err
		}
		env, err := st.a.cfg.Apps.Secrets.SealEnv(ctx, definition.Env)
		if err != nil {
			return fsm.StepReport{}, fmt.Errorf("failed to encrypt the passwords of database %s: %w", w.Service, err)
		}
		credentials[w.Service], d.Spec.Env[w.Variable()], d.Connections[w.Variable()] = env, env[w.Variable()], d.ID
		st.log.line("info", fmt.Sprintf("the preview gets its own, empty database %s in %s", w.Service, w.Variable()))
	}
	st.d = &d
	report, err := work(ctx)
	if err == nil && !report.Skip {
		report.Databases = credentials
	}
	return report, err
}
