// Show the node's OpenAPI document in Swagger UI, without sending requests to any other host.

// With `Gossip-Page`, the node rejects a token with 403. A 401 would end the browser's login. Add the
// header only here, so that it stays out of the curl command that the page shows.
const userFetch = (url, options) => fetch(url, { ...options, headers: { ...options.headers, "Gossip-Page": "docs" } });

function prepareRequest(request) {
  if (request.method !== "GET" || request.headers.accept !== "text/event-stream") return { ...request, userFetch };
  // Swagger UI shows a response only when it's complete, so it would wait forever for an event stream.
  const why = "This endpoint streams events without end, so it can't be tried here. Run the curl command above instead.";
  return { ...request, curlOptions: ["-N"], userFetch: () => Promise.reject(new Error(why)) };
}

window.addEventListener("load", () => {
  window.SwaggerUIBundle({
    url: document.getElementById("interface").dataset.schema,
    dom_id: "#interface",
    deepLinking: true,
    // Collapse the list of schemas, because it's three times as long as the list of endpoints.
    defaultModelsExpandDepth: 0,
    requestInterceptor: prepareRequest,
    // Highlighting freezes the tab for many seconds if a response has thousands of keys.
    syntaxHighlight: false,
    validatorUrl: null,
    persistAuthorization: false,
  });
});
