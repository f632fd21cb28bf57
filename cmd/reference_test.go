package cmd

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cluster"
	"kontiki/internal/config"
	"kontiki/internal/config/nodeconf"
)

// The pages in docs/reference are generated from the commands and the tables of settings.
func TestManualReferenceIsCurrent(t *testing.T) {
	golden(t, "../../docs/reference/cli.md", cliReference())
	golden(t, "../../docs/reference/settings.md", settingsReference())
}

// page builds a Markdown document.
type page struct{ strings.Builder }

// newPage starts a generated document.
func newPage(title string) *page {
	p := &page{}
	p.text("<!-- Generated. To update: go test ./cmd -run Manual -rewrite -->\n\n# " + title)
	return p
}

// text adds a block of Markdown, in which ´ stands for a backquote.
func (p *page) text(markdown string) {
	p.WriteString(strings.ReplaceAll(markdown, "´", "`") + "\n\n")
}

func (p *page) code(text string) { p.WriteString("```\n" + text + "\n```\n\n") }

// help adds a help text. Paragraphs with indented lines become code blocks.
func (p *page) help(text string) {
	for paragraph := range strings.SplitSeq(strings.TrimSpace(text), "\n\n") {
		if strings.HasPrefix(paragraph, " ") || strings.Contains(paragraph, "\n ") {
			p.code(paragraph)
		} else {
			p.text(strings.Join(cli.WrapWords(inline(paragraph), 120), "\n"))
		}
	}
}

func (p *page) table(head []string, rows [][]string) {
	for i, row := range append([][]string{head}, rows...) {
		p.WriteString("|")
		for _, cell := range row {
			p.WriteString(" " + strings.ReplaceAll(cell, "|", `\|`) + " |")
		}
		if p.WriteString("\n"); i == 0 {
			p.WriteString(strings.Repeat("|---", len(head)) + "|\n")
		}
	}
	p.WriteString("\n")
}

func (p *page) finish() string { return strings.TrimSuffix(p.String(), "\n") }

// helpWord matches a word of a help text. Placeholders in brackets may contain spaces.
var helpWord = regexp.MustCompile(`(?:<[^<>]*>|\[[^\[\]]*\]|[^\s(])+`)

// inline converts plain text to Markdown. Flags, and words with characters that Markdown interprets, become code.
func inline(text string) string {
	return helpWord.ReplaceAllStringFunc(text, func(match string) string {
		word := strings.TrimRight(match, ".,:;)")
		if !strings.HasPrefix(word, "--") && !strings.ContainsAny(word, "<*$_~[") {
			return match
		}
		return codeSpan(word) + match[len(word):]
	})
}

func codeSpan(text string) string {
	if text == "" {
		return ""
	}
	return "`" + text + "`"
}

func cliReference() string {
	root := newRoot(&cli.App{})
	p := newPage("CLI reference")
	p.text("´kontiki <command> --help´ prints the same text. [Roles](../operations/users.md#roles) lists who may run each command.")
	p.text("[Commands](#commands) · [Global flags](#global-flags) · [Aliases](#aliases) · [Output](#output) · [Exit codes](#exit-codes)")
	p.text("## Commands")
	var commands []*cobra.Command
	for _, g := range append(root.Groups(), &cobra.Group{Title: "Other"}) {
		var rows [][]string
		for _, c := range root.Commands() {
			if c.GroupID == g.ID && c.IsAvailableCommand() {
				rows = append(rows, []string{commandLink(cli.CommandPath(c)), inline(c.Short)})
				commands = append(append(commands, c), descendants(c)...)
			}
		}
		p.table([]string{strings.TrimSuffix(g.Title, ":"), "Description"}, rows)
	}
	p.text("## Global flags")
	p.flags(root.PersistentFlags(), nil)
	p.aliases()
	p.text(`## Output

Data goes to standard output, and plans, progress and errors go to standard error. Scripts should use ´--json´ and the
exit codes.

On a terminal, tables fit its width: long text is wrapped and less important columns are hidden. Piped output always has
every column and one line per row. To turn color off, set ´NO_COLOR´ to any value.

## Exit codes`)
	var codes [][]string
	for line := range strings.Lines(cli.NewExitCodes().Long) {
		if code, meaning, ok := strings.Cut(strings.TrimSpace(line), "  "); ok {
			codes = append(codes, []string{code, inline(meaning)})
		}
	}
	p.table([]string{"Code", "Meaning"}, codes)
	for _, c := range commands {
		p.command(c)
	}
	return p.finish()
}

func commandLink(path string) string {
	return fmt.Sprintf("[`%s`](#kontiki-%s)", path, strings.ReplaceAll(path, " ", "-"))
}

func (p *page) aliases() {
	p.text("## Aliases")
	var rows [][]string
	var nouns []string
	for _, names := range synonyms {
		if names[1] == names[0]+"s" {
			nouns = append(nouns, names[0])
		} else {
			rows = append(rows, []string{quoted(names), "Interchangeable in every command."})
		}
	}
	for _, path := range slices.Sorted(maps.Keys(verbs)) {
		rows = append(rows, []string{codeSpan(strings.Fields(path)[0] + " " + verbs[path]), "Same as " + commandLink(path) + "."})
	}
	rows = append(rows,
		[]string{"Singular and plural", "Interchangeable for " + quoted(nouns) + "."},
		[]string{"A plural alone", "Runs `list` for " + quoted(listedByPlural) + "."},
		[]string{"`list` after a command that lists", "Optional for " + quoted(slices.Concat(listings, projectListings, []string{projectListing})) + ". A project that is named `list` takes precedence."})
	for _, name := range slices.Sorted(maps.Keys(shorthands)) {
		rows = append(rows, []string{codeSpan("-" + shorthands[name]), "Short for `--" + name + "`."})
	}
	p.table([]string{"Form", "Meaning"}, append(rows, []string{"`--version`", "Prints the version of this program."}))
	p.text(`A project that is given as the first argument can be given with ´--project´ instead. If a command requires a project
and none is given, it uses the one in ´./kontiki.yaml´. Commands that delete or replace data do not, except for ´volume restore´,
´volume delete-stale´ and ´pr disable´.

A service is written after its project, or as ´--service NAME´. A deployment is written as its ID, as ´shop#12´, as
´shop --deployment 12´, or as ´12´ in a folder with a ´kontiki.yaml´. A role on some projects is written as ´deployer:shop,blog´.`)
}

func (p *page) command(c *cobra.Command) {
	level := "##"
	if c.Parent().HasParent() {
		level = "###"
	}
	p.text(level + " " + c.CommandPath())
	if original := c.Annotations[cli.AnnotationSameAs]; original != "" {
		p.text("Same as " + commandLink(original) + ".")
		return
	}
	help, _, listsSettings := strings.Cut(cmp.Or(c.Long, c.Short+"."), " Available settings:")
	p.help(help)
	if listsSettings {
		p.text("See [cluster settings](settings.md#cluster-settings).")
	}
	if c.Use != c.Name() {
		p.code(c.Parent().CommandPath() + " " + c.Use)
	}
	var documented []string // flags that are described elsewhere
	if takesProject(c) {
		documented = []string{"project"}
	}
	if c.Flags().Lookup("config") != nil {
		p.text("Each [node setting](settings.md#node-settings) is also a flag.")
		for _, s := range nodeconf.Settings {
			documented = append(documented, nodeconf.FlagName(s.Key))
		}
	}
	p.flags(c.NonInheritedFlags(), documented)
	if c.Example != "" {
		p.text("Examples:")
		p.code(strings.ReplaceAll(strings.TrimSpace(c.Example), "\n  ", "\n"))
	}
}

func (p *page) flags(flags *pflag.FlagSet, except []string) {
	var rows [][]string
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || slices.Contains(except, f.Name) {
			return
		}
		value, usage := pflag.UnquoteUsage(f)
		name, usage := strings.TrimSpace("--"+f.Name+" "+value), inline(usage)
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		if !slices.Contains([]string{"", "false", "0", "0s", "[]"}, f.DefValue) {
			usage += " (default " + codeSpan(f.DefValue) + ")"
		}
		rows = append(rows, []string{codeSpan(name), usage})
	})
	if len(rows) > 0 {
		p.table([]string{"Flag", "Description"}, rows)
	}
}

func settingsReference() string {
	p := newPage("Settings reference")
	p.text(`- [Node settings](#node-settings) configure one node, and are read when it starts.
- [Cluster settings](#cluster-settings) apply to all nodes, and can be changed while the cluster runs.
- [The project file](#the-project-file), ´kontiki.yaml´, configures how a project is deployed.

## Node settings

Each setting is a key of the node's configuration file, a flag and an environment variable: ´api_addr´ is also
´--api-addr´ and ´KONTIKI_API_ADDR´. See [Node configuration](../operations/install.md#node-configuration) for their
precedence, and [kontiki.example.yaml](../../kontiki.example.yaml) for an example.`)
	var rows [][]string
	for _, s := range nodeconf.Settings {
		usage, fallback, _ := strings.Cut(s.Usage, " (default ")
		rows = append(rows, []string{codeSpan(s.Key), cmp.Or(codeSpan(s.Default), inline(strings.TrimSuffix(fallback, ")"))), inline(usage)})
	}
	p.table([]string{"Setting", "Default", "Description"}, rows)

	p.text("## Cluster settings\n\nShow them with ´kontiki settings´. Change them in the dashboard, or with [´kontiki settings set´](cli.md#kontiki-settings-set).")
	for _, g := range api.SettingGroups {
		rows = nil
		for _, s := range g.Settings {
			about := inline(s.About)
			if s.Name == "acme_ca" {
				about += "; " + codeSpan(cluster.CAFile) + " reads it from a file"
			}
			rows = append(rows, []string{codeSpan(s.Name), string(s.Kind()), codeSpan(s.Default()), about})
		}
		p.text("### " + g.Title)
		p.table([]string{"Setting", "Type", "Default", "Description"}, rows)
	}

	p.text("## The project file")
	p.help(config.ProjectDocsIntro)
	p.text("[kontiki.project.example.yaml](../../kontiki.project.example.yaml) is an example. The flags are those of [´kontiki deploy´](cli.md#kontiki-deploy).")
	rows = nil
	for _, k := range config.ProjectKeyDocs() {
		doc, flag := inline(k.Doc), ""
		if k.Example != "" {
			doc += " Example: " + codeSpan(k.Example)
		}
		if k.Flag != "" {
			flag = codeSpan("--" + k.Flag)
		}
		rows = append(rows, []string{codeSpan(strings.Join(k.Path, ".")), inline(k.Type), flag, doc})
	}
	p.table([]string{"Key", "Type", "Flag", "Description"}, rows)
	return p.finish()
}
