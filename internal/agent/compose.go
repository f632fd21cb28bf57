package agent

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"kontiki/fsm"
	"kontiki/internal/base/fault"
)

// Declare converts the Compose application in a source archive into services. variables holds the deployment's
// variables in plain text. Declare encrypts the services' variables and the source's secret files, and stores the mounted files.
type Declare func(ctx context.Context, variables map[string]string, secrets Secrets, put func(context.Context, io.Reader) (fsm.Held, error)) (Declaration, error)

// Declaration is the result of Declare.
type Declaration struct {
	Files        []string // the compose files, in merge order
	Services     []fsm.Service
	Generated    map[string]fsm.Sealed // new variables of the project
	SealedSource *fsm.SealedSource     // nil if the source has no secret file to encrypt
	Held         []fsm.Held            // the blobs that hold the mounted files and SealedSource
	VariableUse  *fsm.VariableUse      // nil if the services get all variables
	Hosts        []string              // hostnames used by the routes
	Notes        []string              // messages about Compose settings that were adapted
	Warnings     []string
}

// generatedPrefix is the name prefix of the variables that Declare may generate.
const generatedPrefix = "SERVICE_"

// declareServices adds the services of a Compose application to the report. Once the report is committed,
// the deployment becomes a parent with one child deployment per service replica.
func (st *step) declareServices(ctx context.Context, declare Declare, report *fsm.StepReport) error {
	variables, err := st.composeVariables(ctx, report.Spec)
	if err != nil {
		return err
	}
	if err := fault.Point("agent.declare.before"); err != nil {
		return err
	}
	app, err := declare(ctx, variables, st.a.cfg.Apps.Secrets, st.a.cfg.Blobs.Put)
	if err != nil {
		return err
	}
	app.Warnings = append(app.Warnings, otherImages(st.a.cfg.Replica.State(), st.d, app.Services)...)
	for _, note := range app.Notes {
		st.log.line("info", "note: "+note)
	}
	st.log.warnOfSource(app.Warnings)
	if len(app.Generated) > 0 {
		st.log.line("info", "generated values for these variables: "+strings.Join(slices.Sorted(maps.Keys(app.Generated)), ", "))
	}
	if len(app.Hosts) > 0 {
		st.addDomains(report, app.Hosts)
	}
	report.Services, report.Generated, report.SealedSource, report.Held = app.Services, app.Generated, app.SealedSource, app.Held
	report.VariableUse = app.VariableUse
	report.Metadata = map[string]string{"kind": "compose", "services": fmt.Sprint(len(app.Services))}
	if files := strings.Join(app.Files, ", "); len(app.Files) > 1 && len(files) <= 200 && fsm.Printable(files) {
		report.Metadata[fsm.MetadataComposeFiles] = files
	}
	return fault.Point("agent.declare.after")
}

// composeVariables decrypts the variables for interpolation. file is the spec from the project file, or nil.
func (st *step) composeVariables(ctx context.Context, file *fsm.Spec) (map[string]string, error) {
	d := *st.d
	env := d.Spec.Env
	if file != nil {
		env, _ = d.MergeFileEnv(file.Env, nil)
	}
	d.Spec.Env = map[string]fsm.Sealed{}
	if p := st.a.cfg.Replica.State().Project(d.Project); p != nil {
		// Include the project's generated variables: another deployment may have added some since this one was queued.
		for name, value := range p.Env {
			if strings.HasPrefix(name, generatedPrefix) {
				d.Spec.Env[name] = value
			}
		}
	}
	maps.Copy(d.Spec.Env, env)
	return st.a.openEnv(ctx, &d, st.log)
}

// addDomains adds the hosts of the routes to the domains in the report's spec.
func (st *step) addDomains(report *fsm.StepReport, hosts []string) {
	if report.Spec == nil {
		spec := st.d.Spec
		spec.Env = nil // leave the variables out of the report; the state machine adds them from the deployment
		report.Spec, report.SetBy = &spec, maps.Clone(st.d.SetBy)
	}
	// Record that the domains came from the file, so that the next push does not inherit them.
	if len(report.Spec.Domains) == 0 {
		if report.SetBy == nil {
			report.SetBy = fsm.SetBy{}
		}
		report.SetBy["domains"] = fsm.SetByFile
	}
	report.Spec.Domains = slices.Concat(report.Spec.Domains, hosts)
}

// buildService builds the image of a child deployment from its folder of the parent's source.
func (st *step) buildService(ctx context.Context, archive Blob) (report fsm.StepReport, err error) {
	if st.early() {
		return report, errDeferred
	}
	env, err := st.a.openEnv(ctx, st.d, st.log)
	if err != nil {
		return report, err
	}
	spec := st.d.Spec
	if spec.Build, err = st.expandedBuild(ctx, st.d, spec.Build); err != nil {
		return report, err
	}
	var found Inspection
	if spec.Build.Auto { // a process of a Procfile
		if found, err = st.a.cfg.Apps.Sources.Inspect(ctx, archive, st.d); err != nil {
			return report, fmt.Errorf("failed to generate the Dockerfile: %w", err)
		}
	}
	err = st.buildImage(ctx, archive, spec, fsm.BuildSecrets(env), found.Generated, &report)
	return report, err
}
