"""The commands of an operator who has CAs of their own, and so does not use `setup`. They write to ~/tls."""

COMMANDS = {
    "authority": r"""
mkdir -p ~/tls && cd ~/tls
for ca in ca peer-ca; do
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -pkeyopt ec_param_enc:named_curve \
    -nodes -days 3650 -subj /CN=etcd-$ca -keyout $ca.key -out $ca.crt
done
""",
    "certificates": r"""
cd ~/tls
for member in infra0=10.0.0.1 infra1=10.0.0.2 infra2=10.0.0.3; do
  name=${member%=*}
  cat > $name.ext <<END
subjectAltName=IP:${member#*=},IP:127.0.0.1,DNS:localhost
extendedKeyUsage=serverAuth,clientAuth
authorityKeyIdentifier=keyid
END
  for side in '' peer-; do
    openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -pkeyopt ec_param_enc:named_curve \
      -nodes -subj /CN=$name -keyout $side$name.key -out $side$name.csr
    openssl x509 -req -in $side$name.csr -CA ${side}ca.crt -CAkey ${side}ca.key -CAcreateserial \
      -days 365 -extfile $name.ext -out $side$name.crt
  done
done
""",
    "application": r"""
name=app
cd ~/tls
openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -pkeyopt ec_param_enc:named_curve \
  -nodes -subj /CN=$name -keyout $name.key -out $name.csr
echo extendedKeyUsage=clientAuth > $name.ext
openssl x509 -req -in $name.csr -CA ca.crt -CAkey ca.key -CAcreateserial \
  -days 365 -extfile $name.ext -out $name.crt
""",
}
