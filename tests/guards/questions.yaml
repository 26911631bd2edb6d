# Questions about `memories.yaml`, asked on 30 June 2025. They are model-written and model-labelled.
# Each is `question: a part of the memory that answers it`. Some are not answered well today.

# By kind, and then by the user who asks; `general` asks without a user.
recall:
  notes:
    general:
      when do we ship to production?: Tuesday mornings
      Do I need a receipt for a taxi?: Expense reports
      what do guests have to do when they arrive?: reception desk
      How long do we keep backups?: ninety days
      how many reviews does a pull request need: two approvals
      time off after having a baby: Parental leave
      Where can I leave my bike?: Bicycles
      Can I get a flu shot from a doctor at work?: influenza
      coffee maker maintenance: espresso
      Who is our biggest client?: ferry operator
      getting money back for a purchase: refunds
      what scares the puppy?: vacuum cleaner
  two steps:
    general:
      In which city does the manager of Yusuf live?: Ljubljana
      Where does the person that Yusuf reports to live?: Ljubljana
      What does the leader of the Kestrel project play?: cello
      How often are we billed under the cleaning contract?: every quarter
      When are the bills for the cleaning contract sent?: every quarter
  dates:
    general:
      Why did the payment service have an outage in March?: disk was full
      Why did the payment service have an outage in January?: certificate expired
      What caused the payment outage last month?: router failed
      Who did we interview in March?: accountant
      Who did we interview on 2025-01-13?: designer
      What happened to the delivery van yesterday?: flat tyre
      What happened to the delivery van three weeks ago?: new battery
      What broke in May?: router failed
      Which visit is on 12 May?: planned for 12 May
    pals:
      How did Ruth travel in February?: was late
      What did Kofi do on 11 April?: last Friday
      When was the sailing exam?: last Friday
    club:
      When did Wanda join the choir?: two weeks ago
  chats:
    nadia:
      What is my dog called?: Biscuit
      How old is the dog?: about four
      Is there anything I cannot eat?: Sesame
      What is my budget for the holiday?: 2400 at most
      Which guesthouse did you recommend?: Casa do Faro
      What is my job?: radiographer
      What does my son dislike?: Idris
      What did you say about chewing the sofa?: rubber toy
    teo:
      Which database do my tests use?: MariaDB
      What is my daughter interested in?: volcanoes
      Which language do I want to learn?: Portuguese
    club:
      Which finish did Wanda use on the bookshelf?: Linseed
      What is Emeka's favourite book?: Moby Dick
      What is Wanda's favourite book?: Middlemarch
      Where did they sleep when hiking in the Tatras?: stone hut
      Where did they sleep at the wedding?: caravan
      What did they eat on the hike?: cabbage soup
      What did they eat at the cousin's wedding?: dumplings
      What did they eat in March?: cabbage soup
      Who took a pottery class?: crooked teapot
      What grows in the garden?: beans and courgettes
  replies:
    pals:
      What is the new neighbour like?: retired judge
      Are the chickens noisy?: They are noisy
      Was the trip worth it?: Mostly
      How was the train to the congress?: packed
    club:
      Where is the pottery studio?: canal
      What happened to the tomatoes?: slugs
      What soup did they have when hiking?: cabbage soup
    nadia:
      Who picked the name of the dog?: Biscuit
  statements:
    pals:
      How is the allotment?: jungle
      Who was at a dental congress?: head is still spinning
      Who is back from a honeymoon?: miss waking up
      Where had Ruth been in February?: miss waking up
    club:
      pottery: crooked teapot
      Which trip was there in March?: Tatras
      What did Wanda make in January?: oak bookshelf
  changed facts:
    general:
      On which day is the weekly planning meeting?: Wednesday at ten
      Where does Oksana work?: Fennel
      Where did Oksana work before?: Brightwater
      How much is the rent for the workshop?: 1550 euros
      Where does Tobias live?: Antwerp
      Which Android versions does the mobile app support?: Android 12
      What car does Priya drive?: Volvo
    nadia:
      Where do I live?: Quarry Lane
    teo:
      Which bank do I use?: Halden
  codes:
    general:
      KT-4821: duplicate invoices
      What is KT-4812 about?: umlauts
      status of kt-8421: cart is empty
      The terminal shows E1170, what now?: paper roll
      what does E1107 mean: pairing
      parse_manifest_v2: without a checksum
      Which host is 10.4.7.32?: db-replica-08
      address of db-replica-03: 10.4.7.23
      What changed in 3.12.4?: dark mode
      MAX_UPLOAD_MB: attachments
      Where is order 7730419?: lighthouse
    teo:
      Which build showed the error code QX-2209 in its log?: QX-2209
  scripts:
    general:
      年会在哪里举行？: 杭州
      李明对什么过敏？: 花生
      多久换一次密码？: 三个月
      投影仪怎么了: 报修
      出張はどこへ行きますか？: 大阪
      田中さんのペットは？: 猫を二匹
      주차장은 어디에 있나요?: 지하 2층
      김민수는 토요일에 무엇을 하나요?: 등산
      Где ключи от склада?: верхнем ящике
      Когда у Ирины отпуск?: августа
      Πού θα γίνει το συνέδριο;: Θεσσαλονίκη
      متى موعد تسليم المشروع؟: الخميس
      राहुल को क्या पसंद है?: जलेबी
      ร้านกาแฟเปิดกี่โมง: เจ็ดโมงเช้า
      Wofür ist Frau Mueller zuständig?: Rechnungen
      reunion fournisseur besancon: Besançon
      ¿Cuándo cierra el almacén?: sábados
    teo:
      我最喜欢什么菜？: 麻婆豆腐
      Где живёт моя бабушка?: Казани

# Prompts in a new session, by user. The context should contain the text.
context:
  nadia:
    Write a name tag for my dog: Biscuit
    Is my dog still a puppy?: about four
    Would hummus with tahini be a good lunch for me?: Sesame
    Give me a recipe for pancakes: grams
    Should I cook a mushroom pie for the family?: Idris
    What is my address?: Quarry Lane
    Fill in this form with my street and town: Quarry Lane
    Draft a short bio about my profession: radiographer
    Which wiper blades fit my car?: Honda Jazz
    Can we afford a holiday for 3000?: 2400 at most
    How about a cruise?: seasick
    What was the guesthouse in Galicia called?: Casa do Faro
    Who looks after the house while we are away?: Samira
    Make me a training plan for running: half marathon
    Are squats a good exercise for me?: knee
    How do I stop the dog from chewing things?: rubber toy
  teo:
    Write a query for my test database: MariaDB
    Explain how garbage collection works: answers short
    The build failed with QX-2209 again: stale module cache
    What did QX-2290 mean?: out of memory
    Which bank am I with?: Halden
    Recommend a wine for tonight: alcohol
    I need a birthday present for my daughter: volcanoes
    When is Livia's birthday?: 9 August
    Pick colours for my sales chart: colour blind
    Which city is my conference in?: Recife
    我最喜欢什么菜？: 麻婆豆腐
    Где живёт моя бабушка?: Казани
    Which programming language is my backend in?: backend in Go
    How big a tent did you suggest?: four people
  wim:
    Who transports the luggage?: Pakvelo
    What setting for the dehumidifier?: 55 percent
    Did that, no change: attic
    Draft a note for the new team leader: bee stings
