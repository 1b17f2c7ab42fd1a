package failures

import (
	"cmp"
	"crypto/ecdh"
	"crypto/hpke"
	"encoding/json"
	"sync"
)

// Requests for held messages and their answers go through the database, whose logs and backups would keep what they
// say, beyond the reach of an erasure. So each answer is encrypted for the process that has asked, and the value of an
// erasure for the server. The private keys exist only in memory.

type sealedMessage struct {
	Key  []byte // the sender's public key
	Data []byte
}

var (
	sealingKEM = hpke.DHKEM(ecdh.P256())
	sealingKey = sync.OnceValues(sealingKEM.GenerateKey) // this process's private key
)

// seal encrypts content for the owner of a public key.
func seal(recipientKey []byte, content any) (*sealedMessage, error) {
	own, err := sealingKey()
	if err != nil {
		return nil, err
	}
	m := &sealedMessage{Key: own.PublicKey().Bytes()}
	recipient, keyErr := sealingKEM.NewPublicKey(recipientKey)
	plain, err := json.Marshal(content)
	if err := cmp.Or(keyErr, err); err != nil {
		return nil, err
	}
	m.Data, err = hpke.Seal(recipient, hpke.HKDFSHA256(), hpke.AES256GCM(), nil, plain)
	return m, err
}

// open decrypts a message that was sealed for this process.
func (m *sealedMessage) open(content any) error {
	own, err := sealingKey()
	if err != nil {
		return err
	}
	plain, err := hpke.Open(own, hpke.HKDFSHA256(), hpke.AES256GCM(), nil, m.Data)
	if err != nil {
		return err
	}
	return json.Unmarshal(plain, content)
}
