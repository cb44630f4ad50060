package clientconfig

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const supportedMechanisms = "PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512"

// credentials is what a client logs in with.
type credentials struct {
	username string
	password string
	// delegationToken says that the two are the id and the HMAC of a delegation token.
	delegationToken bool
}

func loadLogin(file properties) (sasl.Mechanism, error) {
	mechanism := file.first(keyMechanism, keyMechanisms)
	name := strings.ToUpper(mechanism.value)
	if method := unsupportedMethod(file, name); method != "" {
		return nil, fmt.Errorf("%s is not supported: use a listener of the cluster that accepts a client certificate, or %s", method, supportedMechanisms)
	}
	if name == "" {
		return nil, fmt.Errorf("%s asks for SASL, but %s is missing: set it to %s", keyProtocol, keyMechanism, supportedMechanisms)
	}
	if name != "PLAIN" && name != "SCRAM-SHA-256" && name != "SCRAM-SHA-512" {
		return nil, mechanism.invalid(supportedMechanisms)
	}
	user, err := loadCredentials(file)
	if err != nil {
		return nil, err
	}
	if name == "PLAIN" {
		return plain.Auth{User: user.username, Pass: user.password}.AsMechanism(), nil
	}
	auth := scram.Auth{User: user.username, Pass: user.password, IsToken: user.delegationToken}
	if name == "SCRAM-SHA-256" {
		return auth.AsSha256Mechanism(), nil
	}
	return auth.AsSha512Mechanism(), nil
}

// unsupportedMethod names the file's way to log in if that is a known one without support.
func unsupportedMethod(file properties, mechanism string) string {
	const kerberos = "Kerberos (GSSAPI)"
	jaas := file.settings[keyJAAS].value
	switch mechanism {
	case "GSSAPI":
		return kerberos
	case "AWS_MSK_IAM":
		return "AWS IAM"
	case "OAUTHBEARER":
		return "OAUTHBEARER (OAuth, or AWS IAM)"
	case "": // Kerberos is the default of both clients.
		if strings.Contains(jaas, "Krb5LoginModule") || file.settings[keyKerberosService].isSet() {
			return kerberos
		}
	}
	return ""
}

func loadCredentials(file properties) (credentials, error) {
	if jaas := file.get(keyJAAS); jaas.isSet() {
		return credentialsOfJAAS(jaas)
	}
	user := credentials{username: file.get(keySASLUsername).value, password: file.get(keySASLPassword).value}
	if user.username == "" || user.password == "" {
		return credentials{}, fmt.Errorf("the user name or the password is missing: set %s, or %s and %s; a separate JAAS file is not read", keyJAAS, keySASLUsername, keySASLPassword)
	}
	return user, nil
}

func credentialsOfJAAS(jaas setting) (credentials, error) {
	module, err := parseJAAS(jaas.value)
	if err != nil {
		return credentials{}, jaas.errorf("%w", err)
	}
	if !strings.HasSuffix(module.class, "PlainLoginModule") && !strings.HasSuffix(module.class, "ScramLoginModule") {
		return credentials{}, jaas.errorf("the login module is not supported: use PlainLoginModule or ScramLoginModule")
	}
	user := credentials{
		username:        module.options["username"],
		password:        module.options["password"],
		delegationToken: strings.EqualFold(module.options["tokenauth"], "true"),
	}
	if user.username == "" || user.password == "" {
		return credentials{}, jaas.errorf("the option username or password is missing: if the value has several lines, end all but the last with a backslash")
	}
	return user, nil
}
