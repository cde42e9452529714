/* A PKCS #11 module that forwards to SoftHSM, but restricts key generation or GCM as one vendor documents.
 * Compile with -DSOFTHSM='"PATH"' and one of -DCLOUDHSM, -DYUBIHSM and -DLUNA. */
#include <dlfcn.h>
#include <string.h>

#define CRYPTOKI_COMPAT
#include <p11-kit/pkcs11.h>

static CK_FUNCTION_LIST real, ours;

static CK_ATTRIBUTE *find(CK_ATTRIBUTE *all, CK_ULONG count, CK_ATTRIBUTE_TYPE type) {
  for (CK_ULONG i = 0; i < count; i++)
    if (all[i].type == type) return &all[i];
  return NULL;
}

static CK_RV generate_key(CK_SESSION_HANDLE session, CK_MECHANISM *mechanism, CK_ATTRIBUTE *all, CK_ULONG count,
                          CK_OBJECT_HANDLE *key) {
  CK_KEY_TYPE type = *(CK_KEY_TYPE *)find(all, count, CKA_KEY_TYPE)->pValue;
#ifdef CLOUDHSM
  if (type == CKK_GENERIC_SECRET && (find(all, count, CKA_ENCRYPT) || find(all, count, CKA_DECRYPT) ||
                                     find(all, count, CKA_WRAP) || find(all, count, CKA_UNWRAP)))
    return CKR_TEMPLATE_INCONSISTENT;
#endif
#ifdef YUBIHSM
  if (type != CKK_SHA256_HMAC) return CKR_ATTRIBUTE_VALUE_INVALID;
  if (find(all, count, CKA_VALUE_LEN)) return CKR_ATTRIBUTE_TYPE_INVALID;
  CK_ULONG length = 32;
  CK_ATTRIBUTE longer[count + 1];
  all = memcpy(longer, all, count * sizeof *all);
  type = CKK_GENERIC_SECRET;
  find(all, count, CKA_KEY_TYPE)->pValue = &type;
  all[count++] = (CK_ATTRIBUTE){CKA_VALUE_LEN, &length, sizeof length};
#endif
  return real.C_GenerateKey(session, mechanism, all, count, key);
}

static CK_RV generate_pair(CK_SESSION_HANDLE session, CK_MECHANISM *mechanism, CK_ATTRIBUTE *public, CK_ULONG public_count,
                           CK_ATTRIBUTE *private, CK_ULONG private_count, CK_OBJECT_HANDLE *one, CK_OBJECT_HANDLE *other) {
  CK_ATTRIBUTE *is_private = find(public, public_count, CKA_PRIVATE);
#ifdef CLOUDHSM
  if (is_private && !*(CK_BBOOL *)is_private->pValue) return CKR_ATTRIBUTE_VALUE_INVALID;
#endif
#ifdef YUBIHSM
  if (is_private && *(CK_BBOOL *)is_private->pValue) return CKR_ATTRIBUTE_VALUE_INVALID;
#endif
  return real.C_GenerateKeyPair(session, mechanism, public, public_count, private, private_count, one, other);
}

static CK_RV encrypt(CK_SESSION_HANDLE session, CK_BYTE *data, CK_ULONG length, CK_BYTE *out, CK_ULONG *out_length) {
  CK_RV result = real.C_Encrypt(session, data, length, out, out_length);
#ifdef LUNA
  /* The token's own IV follows the ciphertext. */
  if (out && result == CKR_OK) memset(out + *out_length, 1, 16);
  *out_length += 16;
#endif
  return result;
}

CK_RV C_GetFunctionList(CK_FUNCTION_LIST **list) {
  CK_C_GetFunctionList get = (CK_C_GetFunctionList)dlsym(dlopen(SOFTHSM, RTLD_NOW), "C_GetFunctionList");
  CK_RV result = get(list);
  ours = real = **list;
  ours.C_GenerateKey = generate_key;
  ours.C_GenerateKeyPair = generate_pair;
  ours.C_Encrypt = encrypt;
  *list = &ours;
  return result;
}
