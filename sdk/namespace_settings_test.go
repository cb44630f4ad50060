package sdk

import (
	"errors"
	"testing"
)

func TestABrokerThatIgnoresTheRequirementOfGroupScopesIsReported(t *testing.T) {
	asked := &NamespaceSettings{RequireGroupScopes: new(true)}
	if err := checkNamespaceSettings("update", asked, &Namespace{Settings: &NamespaceSettings{}}); !errors.Is(err, ErrInvalid) {
		t.Errorf("error for a namespace without the setting = %v, want ErrInvalid", err)
	}
	if err := checkNamespaceSettings("update", asked, &Namespace{Settings: asked}); err != nil {
		t.Errorf("error for a namespace with the setting = %v, want none", err)
	}
}
