// An OpenID Connect provider for the lab, at ISSUER, with key.pem and ca.pem of the working directory.
// It logs every visitor in as the same account, so that curl can be the browser.

import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { createRequire } from "node:module";
import { join } from "node:path";

const require = createRequire(join(process.env.WEB_MODULES, "package.json"));
const { default: Provider } = await import(require.resolve("oidc-provider"));

const CLAIMS = { sub: "1", email: "alice@example.com", email_verified: true, groups: ["dev"] };

const provider = new Provider(process.env.ISSUER, {
  clients: [
    {
      client_id: "kubernetes",
      token_endpoint_auth_method: "none",
      redirect_uris: ["http://localhost:8000", "http://localhost:18000"],
    },
  ],
  claims: { email: ["email", "email_verified"], groups: ["groups"] },
  // API servers read only the ID token.
  conformIdTokenClaims: false,
  features: { devInteractions: { enabled: false } },
  findAccount: (_, accountId) => ({ accountId, claims: () => CLAIMS }),
});

async function logIn(request, response) {
  const { params } = await provider.interactionDetails(request, response);
  const grant = new provider.Grant({ accountId: CLAIMS.sub, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  const result = { login: { accountId: CLAIMS.sub }, consent: { grantId: await grant.save() } };
  await provider.interactionFinished(request, response, result);
}

const serve = provider.callback();
const { hostname, port } = new URL(process.env.ISSUER);
createServer({ key: readFileSync("key.pem"), cert: readFileSync("ca.pem") }, (request, response) =>
  request.url.startsWith("/interaction/") ? logIn(request, response) : serve(request, response),
).listen(port, hostname, () => console.log("listening"));
