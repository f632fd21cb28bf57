package cmd

import (
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

// takesDeployment reports whether the first argument of c may be the ID of a deployment.
func takesDeployment(c *cobra.Command) bool {
	_, args, _ := strings.Cut(c.Use, " ")
	return strings.HasPrefix(args, "<deployment>") || strings.Contains(args, "project | deployment")
}

// acceptDeploymentNumber lets such a command take a deployment as shop#12, as a project with --deployment 12, or as 12 in a
// folder with a kontiki.yaml.
func acceptDeploymentNumber(a *cli.App, c *cobra.Command) {
	if !takesDeployment(c) {
		return
	}
	flag := c.Flags().String("deployment", "", "`number` of the project's deployment; the same as project#number")
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		var project, number string
		numbered := c.Flags().Changed("deployment")
		switch {
		case len(args) == 0 && numbered:
			return cli.Usage(c.CommandPath()+" shop --deployment 12", "--deployment requires a project")
		case len(args) == 0:
		case numbered:
			project, number = args[0], strings.TrimPrefix(*flag, "#")
		case strings.Contains(args[0], "#"):
			project, number, numbered = strings.Cut(args[0], "#")
		case isNumber(args[0]) && !fsm.ValidID(args[0]) && !projectExists(c.Context(), a, args[0]):
			project, err = a.DefaultProject(c)
			number, numbered = args[0], project != ""
		}
		if err == nil && numbered && project == "" {
			project, err = a.DefaultProject(c)
		}
		if err == nil && numbered {
			args[0], err = deploymentID(c.Context(), a, project, number)
		}
		if err != nil {
			return err
		}
		return run(c, args)
	}
}

func isNumber(text string) bool {
	_, err := strconv.ParseUint(text, 10, 63)
	return err == nil
}

// deploymentID returns the ID of a project's deployment, which name gives by number or ID.
func deploymentID(ctx context.Context, a *cli.App, project, name string) (string, error) {
	number, err := strconv.ParseUint(name, 10, 63)
	if project == "" || err != nil && !fsm.ValidID(name) {
		return "", cli.Usage("name a project and a number, such as shop#12", "invalid deployment %q", project+"#"+name)
	}
	c, err := a.Client()
	if err != nil {
		return "", err
	}
	defer c.Close()
	for d, err := range c.Every(ctx, client.Filter{Project: project}) {
		if err != nil || d.Number == number || d.ID == name {
			return d.ID, err
		}
		if d.Number < number {
			break
		}
	}
	return "", errs.New(errs.NotFound, "project %q has no deployment %s", project, name).WithHint("list its deployments: kontiki deployments %s", project)
}
