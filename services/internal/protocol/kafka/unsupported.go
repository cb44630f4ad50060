package kafka

import (
	"bytes"
	"context"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file answers the APIs that are not advertised, because some clients send them nevertheless.

// itemizedRefusals lists those whose responses have an error code only for each item of the request.
func itemizedRefusals() (routes []route) {
	for key, newest := range map[kmsg.Key]int16{
		kmsg.CreateACLs: 3, kmsg.DeleteACLs: 3, kmsg.AlterClientQuotas: 1, kmsg.AlterUserSCRAMCredentials: 0,
	} {
		routes = append(routes, route{key: key, max: newest, hidden: true, run: (*Server).unsupported})
	}
	return routes
}

// wholeRefusal returns a route that refuses a request without reading its body, or nil if the response
// has no error code for that.
func wholeRefusal(h header) *route {
	response := h.key.Response()
	if response == nil || h.version < 0 || h.version > response.MaxVersion() {
		return nil
	}
	response.SetVersion(h.version)
	success := response.AppendTo(nil)
	setError(reflect.ValueOf(response).Elem(), CodeUnsupportedVersion, nil)
	if bytes.Equal(success, response.AppendTo(nil)) {
		return nil
	}
	return &route{key: h.key, run: (*Server).unsupported}
}

func (*Server) unsupported(_ context.Context, c *call, r kmsg.Request) kmsg.Response {
	key, advice := kmsg.Key(r.Key()), ""
	switch key {
	case kmsg.CreateACLs, kmsg.DeleteACLs, kmsg.AlterUserSCRAMCredentials, kmsg.DescribeUserSCRAMCredentials:
		advice = ": use `varve token`"
	case kmsg.AlterClientQuotas:
		advice = ": use `varve quota`"
	case kmsg.AlterPartitionAssignments:
		advice = ": use `varve shard move`"
	}
	err := refuse(CodeUnsupportedVersion, "Varve does not support %s%s", key.Name(), advice)
	response := key.Response()
	out := reflect.ValueOf(response).Elem()
	echoItems(out, reflect.ValueOf(r).Elem())
	setError(out, c.code(err, nil), message(err))
	return response
}

// echoItems gives the first array of an object of a response one element for each element of the arrays
// of its request, with the fields that name it.
func echoItems(out, in reflect.Value) {
	var items reflect.Value
	for field, value := range out.Fields() {
		switch field.Name {
		case "Type", "Name":
			if in.Kind() != reflect.Struct {
				value.Set(in)
			} else if named := in.FieldByName(field.Name); named.IsValid() && named.Type() == field.Type {
				value.Set(named)
			}
		case "User":
			value.Set(in.FieldByName("Name"))
		case "Results", "Entries", "Entity":
			items = value
		}
	}
	if in.Kind() != reflect.Struct || !items.IsValid() {
		return
	}
	for field, value := range in.Fields() {
		for i := 0; value.Kind() == reflect.Slice && field.Name != "Ops" && i < value.Len(); i++ {
			item := reflect.New(items.Type().Elem()).Elem()
			echoItems(item, value.Index(i))
			items.Set(reflect.Append(items, item))
		}
	}
}

// setError sets every error code and message of an object and of those within it.
func setError(object reflect.Value, code int16, text *string) {
	for field, value := range object.Fields() {
		switch {
		case field.Name == "ErrorCode":
			value.SetInt(int64(code))
		case field.Name == "ErrorMessage" && value.Kind() == reflect.Pointer:
			value.Set(reflect.ValueOf(text))
		case value.Kind() == reflect.Slice && field.Type.Elem().Kind() == reflect.Struct:
			for i := range value.Len() {
				setError(value.Index(i), code, text)
			}
		}
	}
}
