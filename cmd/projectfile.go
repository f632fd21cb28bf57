package cmd

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"kontiki/fsm"
	"kontiki/internal/config"
	"kontiki/internal/source"
)

// projectFile reads kontiki.yaml of a folder, with the overlay of an environment.
func (a *app) projectFile(dir, environment string) (config.Project, error) {
	file, err := a.findProjectFile(dir)
	if err != nil {
		return config.Project{}, err
	}
	_, err = os.Stat(file)
	if errors.Is(err, fs.ErrNotExist) {
		if environment != "" {
			return config.Project{}, usage("omit the flag, or create "+file, "--environment %s needs a project file, and there is none", environment)
		}
		return config.Project{}, nil
	}
	return a.readProjectFile(file, environment)
}

// findProjectFile returns the path of a folder's project file, with either extension. If there is none, it returns the
// path of kontiki.yaml.
func (a *app) findProjectFile(dir string) (string, error) {
	usual, short := filepath.Join(dir, source.ProjectFile), filepath.Join(dir, source.ProjectFileShort)
	_, noUsual := os.Stat(usual)
	_, noShort := os.Stat(short)
	switch {
	case noUsual == nil && noShort == nil:
		return "", usage("keep one of the two", "the folder has both %s and %s", usual, short)
	case noShort == nil:
		return short, nil
	}
	return usual, nil
}

// readProjectFile reads a project file that must exist.
func (a *app) readProjectFile(file, environment string) (config.Project, error) {
	dir := filepath.Dir(file)
	text, err := readSmall(file)
	if err != nil {
		return config.Project{}, usage("specify a readable project file, or its folder", "read the project file: %w", err)
	}
	beside := func(name string) string {
		if filepath.IsAbs(name) {
			return name
		}
		return filepath.Join(dir, name)
	}
	p, err := config.ReadProject(text, config.Reading{File: file, Environment: environment,
		Lookup:  a.lookup,
		EnvFile: func(name string) ([]byte, error) { return readSmall(beside(name)) }, Warn: a.warn})
	if err != nil {
		return config.Project{}, configError(err)
	}
	for i, name := range p.EnvFiles {
		p.EnvFiles[i] = beside(name)
	}
	return p, nil
}

// instead returns the repository or image that the project file specifies, or c if it specifies neither.
func (c content) instead(p config.Project) content {
	switch {
	case p.Git != nil:
		return content{git: p.Git}
	case p.Image != nil:
		return content{image: p.Image, kind: fsm.ArtifactImage}
	}
	return c
}
