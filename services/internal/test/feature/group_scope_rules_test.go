package feature_test

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/migrateapi"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// withoutOneGroup gives the reason for each operation that concerns groups, but is not refused for the name of one.
func withoutOneGroup() map[string]string {
	const (
		filtered = "TestListsShowOnlyTheGroupsOfAToken checks its result"
		brokers  = "only brokers may call it"
		ordering = "it only delays records, and describes the group with the caller's rights for that"
		noNames  = "its result has no name of a group"
	)
	return map[string]string{
		"Consumers.List":         filtered,
		"Classic.List":           filtered,
		"Transactions.Describe":  filtered,
		"Records.Read":           ordering,
		"Records.ReadSession":    ordering,
		"Records.ReadStream":     ordering,
		"Classic.Locate":         "a coordinator follows from the hash of a name, whether the group exists or not",
		"Tokens.Revoke":          "it names only pushes that the revoked tokens, and so the caller, may manage",
		"Cluster.Health":         "the verb monitor shows the names of all groups",
		"QueueListing.Streams":   noNames,
		"Transactions.Join":      "it adds shards to a transaction, and the commit of a position names the group",
		"Transactions.List":      noNames,
		"Transactions.Producers": "only Kafka's DescribeProducers calls it, whose response has no groups",
		"Classic.CallShard":      brokers,
		"Queues.CallShard":       brokers,
		"Queues.BrokerActivity":  brokers,
		"Queues.AnnouncePurges":  brokers,
		"Transactions.CallPeer":  brokers,
	}
}

// mentionsGroup reports whether a type has a field that may hold the name of a group or a queue.
func mentionsGroup(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return mentionsGroup(t.Elem(), seen)
	case reflect.Func:
		for i := range t.NumIn() {
			if mentionsGroup(t.In(i), seen) {
				return true
			}
		}
		for i := range t.NumOut() {
			if mentionsGroup(t.Out(i), seen) {
				return true
			}
		}
	case reflect.Struct:
		for i := range t.NumField() {
			f := t.Field(i)
			named := strings.Contains(f.Name, "Group") || strings.Contains(f.Name, "Queue")
			if f.IsExported() && (named && strings.HasSuffix(f.Type.String(), "string") || mentionsGroup(f.Type, seen)) {
				return true
			}
		}
	}
	return false
}

// nameGroup makes a request name a group, and the stream orders of the default namespace.
func nameGroup(v reflect.Value, group string) {
	if v.Kind() != reflect.Struct {
		return
	}
	texts := map[string]string{"Group": group, "Namespace": "default", "Name": "orders", "Stream": "orders", "Member": "m"}
	for i := range v.NumField() {
		field, name := v.Field(i), v.Type().Field(i).Name
		switch {
		case !field.CanSet():
		case field.Kind() == reflect.String:
			field.SetString(texts[name])
		case name == "Group" && field.Kind() == reflect.Pointer:
			field.Set(reflect.ValueOf(&group))
		case name == "Streams" && field.Type() == reflect.TypeFor[[]string]():
			field.Set(reflect.ValueOf([]string{"orders"}))
		case field.Type() == reflect.TypeFor[[]migrateapi.End]():
			field.Set(reflect.ValueOf([]migrateapi.End{{Positions: []migrateapi.Position{{Group: group}}}}))
		default:
			nameGroup(field, group)
		}
	}
}

// A new operation that mentions a group fails this test until it checks the name, or has a reason not to.
func TestEveryOperationOnAGroupNeedsItsScope(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		c.Create("default/orders", 1)
		w.require(true)
		restricted, unscoped := w.token("all:*", "group:default/mine"), w.token("read,append,consume,manage:default/*")
		refusedFor := func(method reflect.Value, token, group string) bool {
			ctx, cancel := context.WithTimeout(c.Context(), time.Second)
			defer cancel()
			args := []reflect.Value{reflect.ValueOf(ctx), reflect.ValueOf(api.Caller{Principal: access.Bearer(token)})}
			for k := len(args); k < method.Type().NumIn(); k++ {
				arg := reflect.New(method.Type().In(k)).Elem()
				nameGroup(arg, group)
				args = append(args, arg)
			}
			results := method.Call(args)
			err, _ := results[len(results)-1].Interface().(error)
			return errors.Is(err, meta.ErrDenied)
		}
		reasons, checked := withoutOneGroup(), 0
		service := reflect.ValueOf(c.Any().API).Elem()
		for i := range service.NumField() {
			field, operations := service.Type().Field(i), service.Field(i)
			if !field.IsExported() || field.Type == reflect.TypeFor[api.Server]() {
				continue
			}
			ofGroups := strings.HasSuffix(field.Type.PkgPath(), "/groupapi") || strings.HasSuffix(field.Type.PkgPath(), "/queueapi")
			for j := range operations.NumMethod() {
				name, method := field.Name+"."+operations.Type().Method(j).Name, operations.Method(j)
				if !ofGroups && !mentionsGroup(method.Type(), map[reflect.Type]bool{}) {
					continue
				}
				if reasons[name] != "" {
					delete(reasons, name)
					continue
				}
				checked++
				if !refusedFor(method, restricted, "theirs") {
					t.Errorf("%s allows a token the group of another scope: call AuthorizeGroup, or give a reason in withoutOneGroup", name)
					continue
				}
				if !refusedFor(method, unscoped, "mine") {
					t.Errorf("%s allows a token without a group scope, although the namespace requires one", name)
				}
				if refusedFor(method, restricted, "mine") {
					t.Errorf("%s refuses a token the group of its own scope", name)
				}
			}
		}
		if len(reasons) > 0 || checked == 0 {
			t.Errorf("%d operations were checked, and these reasons have no operation: %v", checked, reasons)
		}
	})
}
