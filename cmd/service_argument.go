package cmd

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
)

// takesService reports whether the project argument of c may be followed by a service.
func takesService(c *cobra.Command) bool { return strings.Contains(c.Use, "> [service]") }

// acceptService lets such a command take the service from --service, which also works if the project comes from kontiki.yaml.
func acceptService(c *cobra.Command) {
	if !takesService(c) {
		return
	}
	service := c.Flags().String("service", "", "`name` of the service, instead of the second argument")
	complete := func(args []string) []string {
		if *service == "" || len(args) == 0 {
			return args
		}
		return slices.Insert(slices.Clone(args), 1, *service)
	}
	validate, run := c.Args, c.RunE
	c.Args = func(c *cobra.Command, args []string) error {
		if strings.HasSuffix(c.Use, "...") && c.Flags().Changed("service") && *service == "" { // usually an unset shell variable
			return cli.Usage("name a service, or omit --service to select all of them", "--service is empty")
		}
		if *service != "" && c.ArgsLenAtDash() == 0 && len(args) == c.Flags().NArg() {
			return cli.Usage("name it before --", "a project is required")
		}
		if err := validate(c, args); err != nil { // the service must not stand in for the project
			return err
		}
		return validate(c, complete(args))
	}
	c.RunE = func(c *cobra.Command, args []string) error { return run(c, complete(args)) }
}
