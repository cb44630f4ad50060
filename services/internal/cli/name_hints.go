package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
)

// This file points out names that may be mistyped. A hint is left out if the server does not answer in time.

const hintTimeout = 3 * time.Second

// warnOfUnknownNamespaces is for scopes that the server has accepted. Their namespaces may be created later.
func warnOfUnknownNamespaces(cmd *cobra.Command, c *sdk.Client, scopes []string) {
	ctx, cancel := context.WithTimeout(cmd.Context(), hintTimeout)
	defer cancel()
	var checked []string
	for _, scope := range scopes {
		_, target, hasTarget := strings.Cut(scope, ":")
		if !hasTarget || target == "*" {
			continue
		}
		namespace, _, hasName := strings.Cut(target, "/")
		if slices.Contains(checked, namespace) {
			continue
		}
		checked = append(checked, namespace)
		_, err := c.GetNamespace(ctx, namespace)
		if !errors.Is(err, sdk.ErrNotFound) {
			continue
		}
		advice := "check its spelling"
		if !hasName {
			advice = "if you meant one stream or group, write NAMESPACE/" + namespace
		}
		warnf(cmd.ErrOrStderr(), "namespace %s does not exist, so the scope %s applies only once it is created: %s", namespace, scope, advice)
	}
}

// suggestOtherGroups adds to the error for a missing group those of the same name that the caller may list.
func suggestOtherGroups(ctx context.Context, c *sdk.Client, group string, notFound error) error {
	const maxSuggestions = 3
	ctx, cancel := context.WithTimeout(ctx, hintTimeout)
	defer cancel()
	if _, name, qualified := strings.Cut(group, "/"); qualified {
		group = name
	}
	var others []string
	for g, err := range c.Groups(ctx, "") {
		if err != nil {
			break
		}
		if _, name, _ := strings.Cut(g.GetName(), "/"); name == group {
			others = append(others, g.GetName())
		}
		if len(others) == maxSuggestions {
			break
		}
	}
	if len(others) == 0 {
		return notFound
	}
	return fmt.Errorf("%w; did you mean %s?", notFound, strings.Join(others, " or "))
}
