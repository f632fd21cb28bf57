package build

import (
	"context"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/config/compose"
	"kontiki/internal/source"
)

// sealSource moves the env files, configs and secrets of the source archive into sealed (encrypted) variables, and adds
// a copy of the archive without these files to out. A file that a build or a mount needs stays in the archive, with a
// warning.
func (a application) sealSource(ctx context.Context, app *compose.App, tree *source.Folder, secrets agent.Secrets, put putBlob, out *agent.Declaration) error {
	selected := source.Selection{Files: app.Inputs.Files}
	selected.Secret = slices.DeleteFunc(slices.Clone(app.Inputs.Secret), func(name string) bool { return app.SecretFiles[name] == "" })
	if len(selected.Secret) == 0 {
		return nil
	}
	for _, b := range app.Inputs.Builds {
		selected.Builds = append(selected.Builds, buildPaths(b))
	}
	entries, err := a.survey.Redactable(tree, selected)
	if err != nil {
		return err
	}
	files := map[string]string{}
	for _, name := range selected.Secret {
		if _, ok := entries[name]; ok {
			files[compose.SourceFileVariable(name)] = app.SecretFiles[name]
		} else {
			out.Warnings = append(out.Warnings, compose.UnencryptedWarning(name))
		}
	}
	if len(files) == 0 {
		return nil
	}
	sealed, err := secrets.SealEnv(ctx, files)
	if err != nil {
		return fmt.Errorf("failed to encrypt the env files, configs and secrets: %w", err)
	}
	held, err := put.from(ctx, func(w io.Writer) error {
		return source.Redact(ctx, a.archive, source.Format(a.d.Source.Format), slices.Collect(maps.Values(entries)), w)
	})
	if err != nil {
		return fmt.Errorf("failed to store the source without its secrets: %w", err)
	}
	out.Held = append(out.Held, held)
	out.SealedSource = &fsm.SealedSource{Digest: held.Digest, Size: held.Size, Format: string(source.Tar), Files: sealed}
	return nil
}

// checkGenerated returns an error if services would get generated passwords and keys for data that requires the values that it was created
// with. That is restored or imported data, or any data if the live deployment has those values from elsewhere, such as an env file.
func (a application) checkGenerated(state *fsm.State, app *compose.App) error {
	p := state.Project(a.d.Project)
	if len(app.Generated) == 0 || p == nil || a.d.Preview {
		return nil
	}
	live := state.ActiveOf(p)
	foreign := func(r fsm.VolumeRecord) bool {
		return live == nil || live.OnlyDatabases() || !state.VolumeInUse(p.Name, r.Name) && (r.Base != 0 || r.Missing != "")
	}
	replaced := replacedVariables(state, p, app)
	for _, s := range app.Services {
		for _, v := range s.Spec.Container.Volumes {
			if len(replaced) > 0 && slices.ContainsFunc(p.Volumes, func(r fsm.VolumeRecord) bool { return r.Name == v.Name }) {
				return errs.New(errs.Conflict, "new values for %s may not work with the data in volume %s: deployment #%d has others, which are not stored in the project", strings.Join(replaced, ", "), v.Name, live.Number).
					WithHint("deploy with the .env file or the --env options that have those values, or store them with kontiki env set")
			}
			if slices.ContainsFunc(p.Volumes, func(r fsm.VolumeRecord) bool { return r.Name == v.Name && foreign(r) }) {
				return errs.New(errs.Conflict, "volume %s already has data, which would not work with new values for %s", v.Name, strings.Join(slices.Sorted(maps.Keys(app.Generated)), ", ")).
					WithHint("set the values that the data was created with, using kontiki env set. If they are lost, set any values, and reset the passwords in the database")
			}
		}
	}
	return nil
}

// replacedVariables returns the variables that app generates although the live deployment has a value, unless a user has unset it since.
func replacedVariables(state *fsm.State, p *fsm.Project, app *compose.App) []string {
	live := state.ActiveOf(p)
	if live == nil {
		return nil
	}
	unset := state.PendingEnv(p, live)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(app.Generated)), func(name string) bool {
		_, has := live.Spec.Env[name]
		_, stored := p.Env[name] // after this deployment was queued, which Apply reports
		return stored || !has && (live.VariableUse == nil || !live.Uses(name)) || slices.Contains(unset, name)
	})
}

// replaceForeignFiles replaces the env files and secrets of a promoted source with the project's own, or removes them, so that
// no service mounts those of the other project.
func replaceForeignFiles(app *compose.App, tree *source.Folder, variables map[string]string) (warnings []string, err error) {
	for _, name := range app.Inputs.Foreign {
		info, err := tree.Root.Stat(name)
		if err != nil {
			return nil, fmt.Errorf("failed to read %s: %w", name, err)
		}
		// sealSource has emptied the files that no build or mount requires.
		if info.Size() > 0 && slices.ContainsFunc(app.Inputs.Builds, func(b fsm.Build) bool {
			dir := path.Clean(b.Context)
			return dir == "." || strings.HasPrefix(name, dir+"/")
		}) {
			warnings = append(warnings, name+" of the promoted project is in a build context, so an image may contain it; add it to .dockerignore")
		}
		switch own, has := variables[compose.FileVariable(name)]; {
		case has:
			err = tree.Root.WriteFile(name, []byte(own), 0o600)
		case slices.Contains(app.Inputs.Files, name):
			return nil, compose.NoOwnFile(name)
		default:
			warnings, err = append(warnings, compose.NoOwnFile(name).Error()), tree.Root.Remove(name)
		}
		if err != nil {
			return nil, fmt.Errorf("failed to replace %s: %w", name, err)
		}
	}
	return warnings, nil
}

// putBlob stores a blob in the cluster.
type putBlob func(context.Context, io.Reader) (fsm.Held, error)

// from stores the output of write.
func (put putBlob) from(ctx context.Context, write func(io.Writer) error) (fsm.Held, error) {
	r, w := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = w.CloseWithError(write(w)) // never fails for a pipe
	}()
	held, err := put(ctx, r)
	_ = r.Close() // never fails for a pipe
	<-done
	return held, err
}
