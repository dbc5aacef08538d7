name: local
addresses:
    - 127.0.0.1:12125
http: http://127.0.0.1:12126
ca: |
    -----BEGIN CERTIFICATE-----
    MIIByDCCAW+gAwIBAgIQWbDbOkBkeipuvioam8jdnjAKBggqhkjOPQQDAjBDMRkw
    FwYDVQQKExA0M2FkODRjYjYwMDBlYzdjMSYwJAYDVQQDEx1tYXJnYXkgQ0Egb2Yg
    NDNhZDg0Y2I2MDAwZWM3YzAeFw0yNzAxMDQxNzU3MDdaFw0zNzAxMDExODU3MDda
    MEMxGTAXBgNVBAoTEDQzYWQ4NGNiNjAwMGVjN2MxJjAkBgNVBAMTHW1hcmdheSBD
    QSBvZiA0M2FkODRjYjYwMDBlYzdjMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE
    jvJRTC8ZY+qv3BachrV0bO/1oit2o+Vk2yERkiPGTmI1u1DpvpIeROnGprQrr3P/
    Fpbn5eiTkwOAou1iJzbY6aNFMEMwDgYDVR0PAQH/BAQDAgEGMBIGA1UdEwEB/wQI
    MAYBAf8CAQAwHQYDVR0OBBYEFDif0cSPqYfJVxV/gOoHJy/keh8dMAoGCCqGSM49
    BAMCA0cAMEQCIGBRadnX9k+3ZuuvggVhVZ9k6JS8PRMRJOzkSl8pD9wRAiBroGzm
    0zLU5iiQYklhGnCUOL/xe+5WtxaouakyDqTltQ==
    -----END CERTIFICATE-----
api_key: mgk_3xp22xeu5lb44kgc_4uamhydxvmaublqbka5z42jvpnfyswbdvinwrdvoo27rilyzidxa
tenant: default
namespace: default
#margay schema_registry: {"url":"http://127.0.0.1:12124","builtin":true}
