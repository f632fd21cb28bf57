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
			return config.Project{}, usage("leave it out, or write "+file, "--environment %s needs a project file, and there is none", environment)
		}
		return config.Project{}, nil
	}
	return a.readProjectFile(file, environment)
}

// findProjectFile gives the path of a folder's project file, under whichever of its two endings; that of kontiki.yaml when there
// is none.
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

// readProjectFile reads a project file that has to be there.
func (a *app) readProjectFile(file, environment string) (config.Project, error) {
	dir := filepath.Dir(file)
	text, err := readSmall(file)
	if err != nil {
		return config.Project{}, usage("name a project file that you may read, or its folder", "read the project file: %w", err)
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

// instead gives what the project file of a folder says is to be deployed in its place.
func (c content) instead(p config.Project) content {
	switch {
	case p.Git != nil:
		return content{git: p.Git}
	case p.Image != nil:
		return content{image: p.Image, kind: fsm.ArtifactImage}
	}
	return c
}
